package adm

import (
	"cmp"

	"github.com/urbd/urbd/internal/cli/getopt"
)

func init() {
	force := cmdOption{name: "force", arg: getopt.Optional, help: "Answer every question with yes."}
	addCommand(command{name: "add-slots", scope: scopeVolume, calls: (*app).addSlots,
		help: "add bitmap slots to the meta data of a detached volume, so that more nodes can have a disk", example: "add-slots r0 --max-peers=3",
		extra: []cmdOption{{name: "max-peers", arg: getopt.Required, help: "Make this many slots. The default is one for each other node that has a disk."}, force}})
	addCommand(command{name: "clear-unknown-flags", class: classExpert, scope: scopeVolume, calls: metaCalls("clear-unknown-flags"),
		help: "clear the feature flags that a later version left in the meta data of a detached volume", example: "clear-unknown-flags r0",
		extra: []cmdOption{force}})
}

func (a *app) addSlots(t target) []*call {
	slots := cmp.Or(a.option("max-peers"), itoa(diskfulPeers(t)))
	var out []*call
	for _, v := range t.disks() {
		out = append(out, meta(t.res.Name, v, nil, "add-slots", append([]string{slots}, a.passed("force")...)...))
	}
	return out
}
