package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/vishvananda/netlink"

	"github.com/urbd/urbd/scripts/bench/slow"
)

// slowPrefix begins a -run that asks only for the lab of slow disks and links.
const slowPrefix = "slow/"

// encryptionCell is what -run has to match for the table of encryption, which only the native bench has.
const encryptionCell = slowPrefix + "encryption"

// databaseFile is the image with pgbench's tables.
const databaseFile = "database.img"

// writeSlow prints the tables. It leaves them in dir, beside a file with all figures of each cell.
func writeSlow(dir, name, tables string, cells slow.Cells) error {
	var all strings.Builder
	for _, c := range cells {
		fmt.Fprintln(&all, c)
	}
	fmt.Print("\n", tables)
	return errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, name+".md"), []byte(tables), 0o644),
		os.WriteFile(filepath.Join(dir, name+".txt"), []byte(all.String()), 0o644))
}

// sentBy returns the bytes that a network device of the calling thread's namespace has sent.
func sentBy(device string) (int64, error) {
	link, err := netlink.LinkByName(device)
	if err != nil {
		return 0, err
	}
	return int64(link.Attrs().Statistics.TxBytes), nil
}
