package main

import (
	"encoding/json"
	"fmt"
)

// status is what "urbdsetup status --json" says of the demo's only volume.
type status struct {
	Role        string
	Devices     []device
	Connections []connection
}

type device struct {
	Minor     int
	DiskState string `json:"disk-state"`
	Size      int64  // KiB
}

type connection struct {
	State       string       `json:"connection-state"`
	PeerRole    string       `json:"peer-role"`
	PeerDevices []peerDevice `json:"peer_devices"`
}

type peerDevice struct {
	Replication string `json:"replication-state"`
	Disk        string `json:"peer-disk-state"`
	OutOfSync   int64  `json:"out-of-sync"` // KiB
}

func (s *status) dev() *device      { return &s.Devices[0] }
func (s *status) conn() *connection { return &s.Connections[0] }
func (s *status) peer() *peerDevice { return &s.conn().PeerDevices[0] }
func (s *status) connected() bool   { return s.conn().State == "Connected" }
func (s *status) established() bool { return s.connected() && s.peer().Replication == "Established" }
func (s *status) bothUpToDate() bool {
	return s.established() && s.dev().DiskState == "UpToDate" && s.peer().Disk == "UpToDate"
}

func (s *status) String() string {
	return fmt.Sprintf("%s, disk %s; peer %s, %s, disk %s, replication %s, out of sync %d KiB", s.Role, s.dev().DiskState,
		s.conn().State, s.conn().PeerRole, s.peer().Disk, s.peer().Replication, s.peer().OutOfSync)
}

// parseStatus reads the JSON of one resource with one volume and one connection.
func parseStatus(text string) (*status, error) {
	var all []status
	if err := json.Unmarshal([]byte(text), &all); err != nil {
		return nil, fmt.Errorf("status: %w in\n%s", err, text)
	}
	if len(all) != 1 || len(all[0].Devices) != 1 || len(all[0].Connections) != 1 || len(all[0].Connections[0].PeerDevices) != 1 {
		return nil, fmt.Errorf("status: want one resource with one volume and one connection, got\n%s", text)
	}
	return &all[0], nil
}

// status asks n's daemon.
func (n *node) status() *status {
	s, err := parseStatus(n.tool("urbdsetup", "status", resource, "--json"))
	if err != nil {
		n.s.Fatalf("%s: %v", n.Name, err)
	}
	return s
}

// await polls n's status until it is as wanted.
func (n *node) await(what string, wanted func(*status) bool) (st *status) {
	n.s.await(what+" on "+n.Name, func() (string, bool) {
		st = n.status()
		return st.String(), wanted(st)
	})
	return st
}
