package main

import (
	"bytes"
	"encoding/binary"
	"os"
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// A restore is refused if its final layout cuts off a file system, and asks nothing more if the file system fits.
func TestRestoreSparesData(t *testing.T) {
	const full = 1014 // So many blocks of 4 KiB are left of 4 MiB by meta data with one slot.
	tool := func(name, stdin, line string) result {
		return urbdmeta(t, stdin, append([]string{"--force", "12", "v09", name, "internal"}, strings.Fields(line)...)...)
	}
	for _, c := range []struct {
		blocks        uint32
		dump, options string
		isWiped       bool
		code          int
	}{
		{full, "1", "", false, 0},
		{full, "1 --al-stripes=4", "", false, exitTruncates},
		{full, "1", "--al-stripes=4", false, exitTruncates},
		{full, "1", "--al-stripes=4", true, exitTruncates},
		{full, "1 --al-stripes=4", "--al-stripes=1", false, 0},
		{768, "31", "--al-stripes=4", false, 0},
	} {
		name, other := sparse(t, 4*mib), sparse(t, 4*mib)
		must(t, tool(other, "", "create-md "+c.dump))
		must(t, tool(name, "", "create-md 1"))
		on(t, name, md.Internal, func(f *mdfile.File) {
			ext2 := []byte{24: 2, 56: 0x53, 57: 0xef}
			binary.LittleEndian.PutUint32(ext2[4:], c.blocks)
			if _, err := f.Device.WriteAt(ext2, 1024); err != nil {
				t.Fatal(err)
			}
		})
		if c.isWiped {
			must(t, tool(name, "", "wipe-md"))
		}
		_, before := ends(t, name)
		r := tool(name, must(t, tool(other, "", "dump-md")).stdout, "restore-md "+c.options)
		_, after := ends(t, name)
		if r.code != c.code || r.code == 0 && r.stdout != "Successfully restored meta data\n" || r.code != 0 && !bytes.Equal(before, after) {
			t.Errorf("%+v: exit %d, %q", c, r.code, r.stdout)
		}
	}
}

// After a device has grown a little, new meta data overlap the old ones, whose superblock must not stay valid.
func TestRestoreOverEarlierEnd(t *testing.T) {
	name, lib := sparse(t, 64*mib), t.TempDir()
	tool := func(stdin string, args ...string) string {
		var out, errs strings.Builder
		e := testEnv(t, stdin, &out, &errs, append([]string{"--force", "12", "v09", name, "internal"}, args...))
		e.varLib = []string{lib}
		return must(t, result{e.main(), out.String(), errs.String()}).stdout
	}
	tool("", "create-md", "31", "--effective-size=4M")
	dump := tool("", "dump-md")
	if err := os.Truncate(name, 64*mib+40*kib); err != nil {
		t.Fatal(err)
	}
	tool(dump, "restore-md")
	on(t, name, md.Internal, func(f *mdfile.File) {
		f.Capacity = uint64(64 * mib)
		if _, err := mdfile.Open(f.Location); err == nil {
			t.Error("the old superblock is still valid")
		}
	})
}
