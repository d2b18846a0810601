package adm

import (
	"fmt"

	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/ondisk/knowndisks"
)

func init() {
	addCommand(command{name: "accept-disk", scope: scopeVolume, calls: (*app).acceptDisk, example: "accept-disk r0/0",
		help:  "declare that a disk which attach has refused holds the data of its detached volume",
		extra: []cmdOption{{name: "force", arg: getopt.Optional, help: "Accept a plain file as the device with the meta data."}}})
}

// acceptDisk records the administrator's acceptance in the meta data, where the next attach finds it.
func (a *app) acceptDisk(t target) []*call {
	var out []*call
	for _, v := range t.disks() {
		stamp := fmt.Sprintf("%016X", knowndisks.AcceptedStamp(t.res.Name, uint32(v.VNR), v.Disk))
		out = append(out, meta(t.res.Name, v, nil, "write-dev-uuid", append([]string{stamp}, a.passed("force")...)...))
	}
	return out
}
