package ublk

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/moby/sys/mountinfo"
)

// This file finds the holders of a disk that live in the kernel, and says how to end them.

// Stacked lists the devices that have claimed the block device with the number dev: mappings of the device mapper, RAID
// arrays and caches.
func Stacked(dev uint64) (found []Holder) {
	entries, _ := os.ReadDir(sysDir(dev) + "/holders") // The disk may be gone.
	for _, e := range entries {
		found = append(found, stackedDevice("/sys/class/block/"+e.Name()))
	}
	return found
}

func stacked(devs devSet) (found []Holder, _ error) {
	for _, dev := range devs {
		found = append(found, Stacked(dev)...)
	}
	return found, nil
}

// stackedDevice describes the device that has the folder dir in sysfs.
func stackedDevice(dir string) Holder {
	h := Holder{Comm: filepath.Base(dir), How: "a device on top of it", Writes: attribute(dir+"/ro") == "0"}
	switch name, uuid := attribute(dir+"/dm/name"), attribute(dir+"/dm/uuid"); {
	case strings.HasPrefix(uuid, "CRYPT-"):
		h.How = fmt.Sprintf("the encrypted mapping %s, which 'cryptsetup close %[1]s' ends", name)
	case strings.HasPrefix(uuid, "LVM-"):
		h.How = fmt.Sprintf("the logical volume %s, which 'vgchange -an' of its volume group ends", name)
	case name != "":
		h.How = fmt.Sprintf("the mapping %s, which 'dmsetup remove %[1]s' ends", name)
	case strings.HasPrefix(h.Comm, "md"):
		h.How = fmt.Sprintf("a RAID array, which 'mdadm --stop /dev/%s' ends", h.Comm)
	}
	return h
}

// HoldersOfStopped lists the stacked devices and the mounts of this namespace that keep device id from being deleted. A
// stopped device has no node and no folder in sysfs any more, but those holders still have its name.
func HoldersOfStopped(id int) (found []Holder) {
	disk := filepath.Base(BlockPath(id))
	isPart := func(name string) bool { return name == disk || strings.HasPrefix(name, disk+"p") }
	links, _ := filepath.Glob("/sys/block/*/slaves/" + disk + "*") // Glob fails only for a malformed pattern.
	for _, link := range links {
		if isPart(filepath.Base(link)) {
			found = append(found, stackedDevice(filepath.Dir(filepath.Dir(link))))
		}
	}
	mounts, _ := mountinfo.GetMounts(nil) // Without the list, no mount is named.
	for _, m := range mounts {
		if isPart(strings.TrimPrefix(m.Source, "/dev/")) {
			found = append(found, Holder{Comm: "mount", How: "mounted on " + m.Mountpoint, Mount: m.Mountpoint})
		}
	}
	return found
}

// loops lists loop devices on the disk, which claim nothing.
func loops(devs devSet) (found []Holder, _ error) {
	files, _ := filepath.Glob("/sys/block/loop*/loop/backing_file") // Glob fails only for a malformed pattern.
	for _, f := range files {
		if name := filepath.Base(filepath.Dir(filepath.Dir(f))); devs.isNode(attribute(f)) {
			found = append(found, Holder{Comm: name, How: fmt.Sprintf("a loop device, which 'losetup -d /dev/%s' ends", name)})
		}
	}
	return found, nil
}

// targets lists the namespaces of the NVMe target and the stores of LIO that export the disk.
func targets(devs devSet) (found []Holder, _ error) {
	exports := func(name, dir string) { found = append(found, Holder{Comm: name, How: "exported by " + dir}) }
	namespaces, _ := filepath.Glob("/sys/kernel/config/nvmet/subsystems/*/namespaces/*") // Glob fails only for a malformed pattern.
	for _, dir := range namespaces {
		if attribute(dir+"/enable") == "1" && devs.isNode(attribute(dir+"/device_path")) {
			exports("nvmet", dir)
		}
	}
	stores, _ := filepath.Glob("/sys/kernel/config/target/core/*/*/info")
	for _, info := range stores {
		for word := range strings.FieldsSeq(attribute(info)) { // The path is one of the words.
			if devs.isNode(word) {
				exports("target", filepath.Dir(info))
				break
			}
		}
	}
	return found, nil
}
