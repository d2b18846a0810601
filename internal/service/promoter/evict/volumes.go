package evict

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// This file handles the holders of whole volumes, mounted or not: processes that use the block devices or anything
// stacked on them, and NBD clients. It works in two steps. Inspect identifies the devices and clients while they still
// exist, and Kill may run after a forced demotion has removed them.

// Volumes says by which paths the volumes of a resource are reached.
type Volumes struct {
	Devices []string
	Sockets []string          // NBD sockets.
	Mounts  map[string]string // The volume for each folder on which the service mounts one.
}

// Holders identifies the holders of some volumes. It stays valid after a forced demotion, which removes the block
// devices and closes the connections of the NBD clients.
type Holders struct {
	devices map[uint64]os.FileInfo // The folder in sysfs of each block device that is a volume, or lies on one.
	mounts  []*mountinfo.Info
	clients []process // The garbage collector closes their descriptors.
}

// Inspect identifies the holders of v without any I/O on the volumes. With an error, the result is incomplete but still
// usable.
func Inspect(v Volumes) (*Holders, error) {
	h := &Holders{devices: map[uint64]os.FileInfo{}}
	for _, path := range v.Devices {
		h.addDevice(blockDevice(path))
	}
	sockets, err := clientSockets(v.Sockets)
	if len(sockets) > 0 {
		h.addClients(sockets)
	}
	h.mounts, _ = mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { // Without the mount table, devices still identifies most file systems.
		volume, isOfService := v.Mounts[m.Mountpoint]
		isOnVolume := m.FSType == "btrfs" && h.devices[blockDevice(m.Source)] != nil || h.devices[deviceOf(m)] != nil
		return !isOnVolume && !(isOfService && isOf(m, volume, m.Mountpoint)), false
	})
	return h, err
}

// sysfsDir returns the folder of a block device. It is missing if no device has the number.
func sysfsDir(number uint64) string {
	return fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(number), unix.Minor(number))
}

// addDevice adds a block device, its partitions, and what is stacked on them, such as LUKS and LVM.
func (h *Holders) addDevice(number uint64) {
	dir := sysfsDir(number)
	info, err := os.Stat(dir)
	if err != nil || h.devices[number] != nil {
		return
	}
	h.devices[number] = info
	partitions, _ := filepath.Glob(dir + "/*/partition") // The patterns are valid.
	stacked, _ := filepath.Glob(dir + "/holders/*/dev")
	for _, file := range slices.Concat(partitions, stacked) {
		var major, minor uint32
		text, _ := os.ReadFile(filepath.Dir(file) + "/dev") // The device may have gone.
		if _, err := fmt.Sscanf(string(text), "%d:%d", &major, &minor); err == nil {
			h.addDevice(unix.Mkdev(major, minor))
		}
	}
}

func (h *Holders) addClients(sockets map[string]bool) {
	for p := range processes() {
		links, _ := filepath.Glob(p.dir() + "/fd/*") // The pattern is valid.
		isClient := slices.ContainsFunc(links, func(link string) bool {
			to, _ := os.Readlink(link) // The file may have been closed.
			return sockets[to]
		})
		if isClient {
			h.clients = append(h.clients, p)
		} else {
			p.pidfd.Close()
		}
	}
}

// Kill kills the NBD clients that Inspect has found, and each process that has one of the block devices open, or uses a
// file system on one. It calls killing for each. It may wait for a process whose I/O hangs.
func (h *Holders) Kill(killing func(pid int, program string)) {
	for _, p := range h.clients {
		p.kill(killing)
	}
	s := scope{devices: map[uint64]bool{}, mounts: map[uint64]bool{}}
	// The kernel gives a device's number to another device only after the last holder has gone. That device may get the same
	// name too, but its folder has another inode.
	for number, then := range h.devices {
		now, err := os.Stat(sysfsDir(number))
		if err != nil || os.SameFile(now, then) {
			s.devices[number] = true
		}
	}
	mounted, _ := mountinfo.GetMounts(nil) // Without the mount table, devices still identifies most file systems.
	for _, m := range h.mounts {
		isSame := func(now *mountinfo.Info) bool { // The options change when a file system makes itself read-only.
			return now.ID == m.ID && deviceOf(now) == deviceOf(m) && now.Mountpoint == m.Mountpoint
		}
		if slices.ContainsFunc(mounted, isSame) {
			s.devices[deviceOf(m)], s.mounts[uint64(m.ID)] = true, true
		}
	}
	if len(s.mounts) > 0 {
		s.addMountCopies()
	}
	if len(s.devices) > 0 {
		s.killHolders(killing)
	}
}

// addMountCopies adds the mounts in all namespaces, because each copy has an ID of its own. libvirt gives each guest a namespace.
func (sc scope) addMountCopies() {
	for _, path := range namespaces("mnt") {
		_ = inNamespace(path, unix.CLONE_NEWNS, func(proc *os.Root) error { // Without the mount table, devices still identifies most file systems.
			all, err := threadMounts(proc)
			for _, m := range all {
				if sc.devices[deviceOf(m)] {
					sc.mounts[uint64(m.ID)] = true
				}
			}
			return err
		})
	}
}
