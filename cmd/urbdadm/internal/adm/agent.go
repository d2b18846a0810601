package adm

import (
	"strings"

	"github.com/urbd/urbd/internal/backup/repeater"
	backup "github.com/urbd/urbd/internal/backup/verbs"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/notify"
	provision "github.com/urbd/urbd/internal/provision/agent"
	"github.com/urbd/urbd/internal/remote"
	"github.com/urbd/urbd/internal/service"
	"github.com/urbd/urbd/internal/verb"
)

// agentVerbs returns the verb of the agent that other nodes start through ssh, under each of its names.
func agentVerbs() []verb.Verb {
	all := []verb.Verb{{Name: remote.Verb, IsExpert: true, Run: runAgent, Example: remote.Verb,
		Help: "do one node's part of the commands that reach all nodes, which run this command through ssh",
		Options: []verb.Option{{Name: "only", Arg: getopt.Required,
			Help: "Give RESOURCE:DISK to refuse every other resource and disk, and all handlers. The disk may be a file, and no daemon is started."}},
	}}
	for _, name := range remote.FormerVerbs {
		all = append(all, verb.Verb{Name: name, IsExpert: true, Run: runAgent, Example: name, Help: "another name of " + remote.Verb})
	}
	return all
}

func runAgent(c *verb.Call) int {
	handlers := map[remote.Feature]remote.Handler{
		remote.Provision: provision.Handler(nil), remote.Service: service.Handler(c.Setup), remote.Schedule: repeater.Handler(), remote.Notify: notify.Handler(),
		remote.Undo: backup.UndoHandler(c)}
	if c.Has("only") { // A service, a schedule or a message would run programs of the caller's choice.
		resource, disk, _ := strings.Cut(c.Last("only"), ":")
		handlers = map[remote.Feature]remote.Handler{remote.Provision: provision.Handler(&provision.Confinement{Resource: resource, Disk: disk})}
	}
	if err := remote.Serve(c.In, c.Out, handlers); err != nil {
		return c.Refuse(verb.ExitExecute, err, "Run 'urbdadm init' or another command that reaches all nodes instead.")
	}
	return 0
}
