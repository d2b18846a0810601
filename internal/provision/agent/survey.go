package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/health/machine"
	"github.com/urbd/urbd/internal/notify/notifyfile"
	"github.com/urbd/urbd/internal/proc/systemd"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/internal/textfile"
	"github.com/urbd/urbd/replication/disk"
	"github.com/urbd/urbd/replication/md"
)

// This file has the survey, the agent's first step of "urbdadm init". It reports the node's name and addresses, the
// ports and minors that are taken, its configuration files, and what its disks hold. It changes nothing.

// takeSurvey examines this node, and changes nothing.
func (a *agent) takeSurvey() (*protocol.Survey, error) {
	s, isUp, err := a.surveyNode()
	if err != nil {
		return nil, err
	}
	if isUp && s.Existing == "" {
		return nil, fmt.Errorf("a resource %s is up already, and is not in %s: choose another name", a.job.Resource, s.Main)
	}
	if found, _ := client.ExamineNamed(a.job.Resource); len(found) > 0 { // A daemon that does not answer fails a later step.
		s.Restore = found[0].Restore().Restore
	}
	disks, err := a.openDisks(os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer disks.close()
	s.ZeroesAtOnce = disks.data != nil && disk.NewBlanker(disks.data.File, 0, disks.data.size).IsFast()
	s.Disk, s.MetaDisk, err = a.examineDisks(disks, s.Existing != "")
	return s, err
}

// surveyNode is takeSurvey without the disks. It also reports whether the resource is up.
func (a *agent) surveyNode() (s *protocol.Survey, isUp bool, err error) {
	if err := client.CheckLevel(); err != nil {
		return nil, false, err
	}
	s = &protocol.Survey{Addresses: ownAddresses(), Warnings: machineWarnings(), HasMessages: a.confinement == nil && notifyfile.Exists()}
	if s.Name, err = os.Hostname(); err != nil {
		return nil, false, err
	}
	if words := strings.Fields(os.Getenv("SSH_CONNECTION")); len(words) == 4 {
		addr, _ := netip.ParseAddr(words[2]) // Without an address, the plan asks for one.
		s.Address = addr.Unmap()
	}
	s.Systemd = hasUnits()
	if err := a.surveyConfig(s); err != nil {
		return nil, false, err
	}
	running, err := daemonResources("")
	s.Running = err == nil
	for _, r := range running {
		if r.Name == a.job.Resource {
			isUp = true
		} else {
			s.Minors = append(s.Minors, minorsOf(&r)...)
		}
	}
	if s.Existing == "" {
		s.Minors = append(s.Minors, minorsInDev()...)
	}
	return s, isUp, nil
}

// hasUnits reports whether systemd can start the daemon. After "go install" it runs, and has no unit for that.
func hasUnits() bool {
	unit, _ := systemd.Properties(context.Background(), "urbd.service") // Without an answer, a start says what is wrong.
	return systemd.IsRunning() && unit["LoadState"] != "not-found"
}

// machineWarnings says what may keep the resource from working as the plan promises. They refuse
// nothing, because the daemon may have other rights and settings than this process.
func machineWarnings() (all []string) {
	for _, f := range machine.Vital() {
		all = append(all, f.Problem+" "+f.Remedy)
	}
	if !machine.This().OffersUblk() {
		all = append(all, "This kernel has no ublk driver, so the volume will be an NBD socket here, and no block device. See: urbdadm doctor")
	}
	return all
}

func (a *agent) surveyConfig(s *protocol.Survey) error {
	conf, err := loadConfig()
	if err != nil {
		return fmt.Errorf("correct the configuration that this node has first: %w", err)
	}
	s.Main, _ = mainFile()
	text, err := textfile.Read(s.Main)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	s.File, s.Include = chooseFile(a.job.Resource, s.Main, text)
	for _, r := range conf.List {
		if r.Name == a.job.Resource {
			s.File, s.Include = r.Section.Pos.File, ""
			continue
		}
		a.ports = append(a.ports, portsOf(r)...)
		host := r.Host(s.Name, func(addr config.Address) bool {
			ip, _ := netip.ParseAddr(addr.Addr)
			return slices.Contains(s.Addresses, ip)
		})
		if host == nil {
			continue
		}
		for _, v := range host.Volumes {
			s.Minors = append(s.Minors, v.Minor)
			for _, disk := range []string{a.job.Disk, a.job.MetaDisk} {
				if sameDevice(disk, v.Disk) || sameDevice(disk, v.MetaDisk) {
					return fmt.Errorf("%s belongs to the resource %s (%v): choose another disk", disk, r.Name, r.Section.Pos)
				}
			}
		}
	}
	existing, err := os.ReadFile(s.File)
	s.Existing = string(existing)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

func portsOf(r *config.Resource) (ports []int) {
	for _, c := range r.Connections {
		for _, p := range c.Paths {
			ports = append(ports, p.Ends[0].Address.Port, p.Ends[1].Address.Port)
		}
	}
	return ports
}

func minorsOf(r *control.Resource) (minors []int) {
	for _, d := range r.Devices {
		minors = append(minors, int(d.Minor))
	}
	return minors
}

// minorsInDev lists the numbers of the devices of kernel DRBD and of other ublk servers.
func minorsInDev() (minors []int) {
	for _, prefix := range []string{"/dev/drbd", "/dev/ublkc"} {
		names, _ := filepath.Glob(prefix + "[0-9]*")
		for _, name := range names {
			if minor, err := strconv.Atoi(name[len(prefix):]); err == nil {
				minors = append(minors, minor)
			}
		}
	}
	return minors
}

func sameDevice(a, b string) bool {
	var x, y unix.Stat_t
	return unix.Stat(a, &x) == nil && unix.Stat(b, &y) == nil && x.Rdev != 0 && x.Rdev == y.Rdev
}

func ownAddresses() (all []netip.Addr) {
	addrs, _ := net.InterfaceAddrs() // Without any, the plan refuses every address.
	for _, addr := range addrs {
		if prefix, err := netip.ParsePrefix(addr.String()); err == nil {
			all = append(all, prefix.Addr())
		}
	}
	return all
}

// addressToward returns the address from which this node would reach a peer. It sends nothing.
func addressToward(peer netip.Addr) (netip.Addr, error) {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(peer, protocol.FirstPort)))
	if err != nil {
		return netip.Addr{}, fmt.Errorf("this node has no route to %v; name the addresses with --address HOST:ADDRESS", peer)
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap(), nil
}

// takenPorts lists the ports from first on that another resource or program has, up to the
// first 16 that are free; the rest counts as taken.
func (a *agent) takenPorts(first int) (taken []int) {
	free := 0
	for port := first; port < first+protocol.PortsTried; port++ {
		if free < 16 && !slices.Contains(a.ports, port) && canBind(port) {
			free++
		} else {
			taken = append(taken, port)
		}
	}
	return taken
}

// canBind reports whether nobody listens on a port. It does not listen there itself.
func canBind(port int) bool {
	var addr unix.Sockaddr = &unix.SockaddrInet6{Port: port}
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err == nil {
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_V6ONLY, 0) // the default on most machines
	} else {
		addr = &unix.SockaddrInet4{Port: port}
		if fd, err = unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0); err != nil {
			return false
		}
	}
	defer unix.Close(fd)
	return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1) == nil && unix.Bind(fd, addr) == nil
}

// nodeDisks are the open disks of a node; each is nil where the node has none.
type nodeDisks struct{ data, meta *blockDevice }

// openDisks holds both disks at once, so that one which is part of the other shows as busy.
func (a *agent) openDisks(mode int) (d nodeDisks, err error) {
	if sameDevice(a.job.Disk, a.job.MetaDisk) {
		return d, fmt.Errorf("%s and %s are the same device: choose another meta disk", a.job.Disk, a.job.MetaDisk)
	}
	if a.job.Disk != "" {
		d.data, err = openDisk(a.job.Disk, mode, a.confinement != nil)
	}
	if err == nil && a.job.MetaDisk != "" {
		if d.meta, err = openDisk(a.job.MetaDisk, mode, false); err != nil {
			d.close()
		}
	}
	return d, err
}

func (d nodeDisks) close() {
	for _, dev := range []*blockDevice{d.data, d.meta} {
		if dev != nil {
			dev.Close() // What was written has been synced.
		}
	}
}

// metaDevice returns the disk for the meta data, and their shape on it.
func (d nodeDisks) metaDevice(slots uint32) (*blockDevice, md.Shape) {
	if d.meta != nil {
		return d.meta, md.DefaultShape(md.FlexExternal, d.meta.size, slots)
	}
	return d.data, md.DefaultShape(md.Internal, d.data.size, slots)
}

func (a *agent) examineDisks(d nodeDisks, configured bool) (data, meta *protocol.DiskFacts, err error) {
	inspect := func(dev *blockDevice) (*protocol.DiskFacts, error) {
		if dev == nil {
			return nil, nil
		}
		var own *md.Shape
		if metaDevice, shape := d.metaDevice(a.job.Slots); metaDevice == dev {
			own = &shape
		}
		facts, err := examine(dev, dev.size, own, configured)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", dev.Name(), err)
		}
		facts.Busy, facts.Sector = dev.busy, uint32(dev.sector)
		return facts, nil
	}
	if data, err = inspect(d.data); err == nil {
		meta, err = inspect(d.meta)
	}
	return data, meta, err
}
