package provision

import (
	"fmt"
	"io"

	"github.com/urbd/urbd/internal/notify"
)

// This file copies the settings of "urbdadm notify" to new nodes. The settings belong to the whole machine, so a
// failure to copy them does not stop the change of one resource.

// A NotifyHost is a machine that may have the settings, or need them.
type NotifyHost struct {
	Host               string
	HasMessages, Stays bool
}

// DistributeNotifySettings gives the settings that one machine has to those that stay and lack them.
func DistributeNotifySettings(all []NotifyHost, out, stderr io.Writer) {
	j := &notify.Job{Out: out, Err: stderr}
	var staying []string
	var isSetUp, isLacking bool
	for _, m := range all {
		j.Hosts, isSetUp = append(j.Hosts, m.Host), isSetUp || m.HasMessages
		if m.Stays {
			staying, isLacking = append(staying, m.Host), isLacking || !m.HasMessages
		}
	}
	if !isSetUp || !isLacking {
		return
	}
	if err := j.Spread(staying); err != nil {
		fmt.Fprintf(out, "Warning: not all nodes can send messages, and 'urbdadm notify' shows which. %v.\n", err)
	}
}
