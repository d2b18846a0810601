package adm

import (
	"bytes"
	"fmt"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/ondisk/signature"
)

// confirmShrinking asks before a resize cuts off the end of a file system, as create-md does.
func (a *app) confirmShrinking(targets []target) bool {
	if a.opts.dryRun || a.has("yes") {
		return true
	}
	for _, t := range targets {
		for _, v := range t.disks() {
			loss := lossByResize(v, a.option("size"))
			if loss == "" {
				continue
			}
			fmt.Fprintf(a.stderr, "%s: %s\nShrink the file system first. To destroy its end, type 'yes' or give --yes: ", t.res.Name, loss)
			if answer, _ := terminal.Answer(a.stdin); answer != "yes" {
				fmt.Fprintln(a.stderr, "\nNothing was changed.")
				return false
			}
		}
	}
	return true
}

// lossByResize returns a sentence about the file system on the disk of v if that would not fit into size, and else "".
// If size is empty, the configured size is meant.
func lossByResize(v *config.Volume, size string) string {
	if size == "" {
		size, _ = v.DiskOptions.Get(config.Find(config.SectionDisk, "size"))
	}
	sectors, err := genl.ParseSize(size, 's')
	if err != nil || sectors <= 0 {
		return "" // urbdsetup refuses an invalid size later, and 0 means the whole disk.
	}
	const looked = 128 << 10
	// The file system's superblock is within the first 128 KiB of the disk.
	start, err := readPastCache(v.Disk, 0, func(uint64) (uint64, error) { return 0, nil }, looked)
	if err != nil {
		return ""
	}
	found, _, err := signature.Read(bytes.NewReader(start), looked)
	if err != nil || found.Bytes <= uint64(sectors)*512 {
		return ""
	}
	if found.Name == "ext3 filesystem" { // That is drbdmeta's name for ext4, too.
		found.Name = "ext3 or ext4 filesystem"
	}
	return fmt.Sprintf("the %[2]s on volume %[1]d has %[3]d KiB, and does not fit into %[4]d KiB.", v.VNR, found.Name, found.Bytes>>10, sectors/2)
}
