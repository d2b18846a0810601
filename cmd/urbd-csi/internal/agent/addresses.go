package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/proc/program"
	"github.com/urbd/urbd/internal/provision/confedit"
)

// This file updates a volume's configuration when the IP address of a member, one of the volume's nodes, has changed.
// The controller writes the new address into the volume's record, which is its definition. Upkeep then calls
// followAddresses before it runs "urbdadm adjust".

// addressesOf returns the addresses of a volume's members by their hosts. v may be nil.
func addressesOf(v *volume.Volume) map[string]netip.Addr {
	all := map[string]netip.Addr{}
	if v != nil {
		for _, m := range v.Members {
			all[m.Host] = m.Address
		}
	}
	return all
}

// ownAddresses returns the IP addresses of this node. An address without a subnet is usually a virtual one, which may
// move to another node. kube-proxy may add one for each Service, so only a few of those are reported.
func ownAddresses() (all []netip.Addr) {
	const mostVirtual = 16
	var virtual []netip.Addr
	found, _ := net.InterfaceAddrs() // Without addresses the node counts as unfit for another network.
	for _, text := range found {
		switch p, err := netip.ParsePrefix(text.String()); {
		case err != nil || !p.Addr().IsGlobalUnicast():
		case p.IsSingleIP():
			virtual = append(virtual, p.Addr())
		default:
			all = append(all, p.Addr())
		}
	}
	return append(all, virtual[:min(len(virtual), mostVirtual)]...)
}

func readConfig(id string) (confedit.File, error) {
	text, err := os.ReadFile(configOf(id))
	return confedit.File{Text: string(text), Resource: id}, err
}

// writeAddresses writes the members' addresses into a volume's configuration file. Peers authenticate by the secret, so
// the nodes may do this in any order. "urbdadm apply" cannot do it, because it needs the connections that only the new
// addresses bring back.
func writeAddresses(id string, addresses map[string]netip.Addr) error {
	file, err := readConfig(id)
	if err != nil {
		return err
	}
	next, err := file.WithAddresses(addresses)
	if err != nil {
		return fmt.Errorf("%s keeps its addresses: %w", configOf(id), err)
	}
	if next == file {
		return nil
	}
	return atomicfile.Write(configOf(id), []byte(next.Text), 0o600)
}

// leaveOldAddresses ends the connections whose paths have outdated addresses. Such a connection may still work, and
// adjust would refuse to take it from a Primary, although the Primary's I/O only waits for a moment.
func leaveOldAddresses(ctx context.Context, id string, own netip.Addr, addresses map[string]netip.Addr) error {
	r, err := running(id)
	if err != nil || r == nil {
		return err
	}
	for _, conn := range r.Connections {
		peer, isMember := addresses[conn.Net.Name]
		isOld := func(p control.PathState) bool { return p.MyAddr.Addr() != own || p.PeerAddr.Addr() != peer }
		if isMember && conn.Net.Witness == "" && slices.ContainsFunc(conn.Paths, isOld) {
			err = errors.Join(err, program.Run(ctx, "urbdsetup", "disconnect", id, fmt.Sprint(conn.PeerNodeID), "--force"))
		}
	}
	return err
}

// followAddresses prepares an adjust that gives the resource the addresses of its record, which may be nil.
func (a *Agent) followAddresses(ctx context.Context, v *volume.Volume) error {
	if v == nil || v.Member(a.Node) == nil {
		return nil
	}
	if err := writeAddresses(v.ID, addressesOf(v)); err != nil {
		return err
	}
	return leaveOldAddresses(ctx, v.ID, v.Member(a.Node).Address, addressesOf(v))
}
