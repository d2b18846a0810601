package native

import (
	"encoding/json"
	"fmt"
)

// Figures are what a node says of a volume and its first peer; sizes are in KiB.
type Figures struct {
	Replication string `json:"replication-state"`
	PeerDisk    string `json:"peer-disk-state"`
	Suspended   string `json:"resync-suspended"`
	Received    int64  `json:"received"`
	OutOfSync   int64  `json:"out-of-sync"`
	FromAll     int64  `json:"-"` // What it has received from all peers together.
	Size        int64  `json:"-"`
	Requests    int64  `json:"-"` // of applications, which the daemon has in its hands
}

// Figures asks the daemon for the current figures. Events report them only now and then.
func (n *Node) Figures(volume int) Figures {
	n.t.Helper()
	var all []struct {
		Devices []struct {
			Size     int64 `json:"size"`
			Requests int64 `json:"upper-pending"`
		} `json:"devices"`
		Connections []struct {
			Volumes []Figures `json:"peer_devices"`
		} `json:"connections"`
	}
	text := n.Run("urbdsetup", "status", "--json", "--statistics", Resource)
	err := json.Unmarshal([]byte(text), &all)
	if err == nil && (len(all) != 1 || len(all[0].Devices) <= volume || len(all[0].Connections) == 0 || len(all[0].Connections[0].Volumes) <= volume) {
		err = fmt.Errorf("no volume %d with a peer", volume)
	}
	if err != nil {
		n.t.Fatalf("%s: status --json: %v\n%s", n.Name, err, text)
	}
	f := all[0].Connections[0].Volumes[volume]
	f.Size, f.Requests = all[0].Devices[volume].Size, all[0].Devices[volume].Requests
	for _, c := range all[0].Connections {
		if volume < len(c.Volumes) {
			f.FromAll += c.Volumes[volume].Received
		}
	}
	return f
}
