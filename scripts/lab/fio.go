package lab

import (
	"fmt"
	"time"
)

// Fio is one fio job with verification: what is written is read back and compared,
// by this job or, with Verify, by a later one over what an earlier job left.
type Fio struct {
	Target  string        // device or file; a file has to be there
	RW      string        // fio's rw=, "randwrite" if ""
	Size    string        // fio's size=, "100%" if ""
	Block   string        // fio's bs=, "4k" if ""
	Depth   int           // iodepth, 32 if 0
	Runtime time.Duration // keep going for that long (scaled); 0 for one pass
	Verify  bool          // read and compare only
	Seed    int           // which random sequence
	Extra   []string      // more of fio's arguments
}

// Args is the command line. Reads and writes go around the page cache, through io_uring.
func (f Fio) Args() []string {
	rw, size, block, depth := f.RW, f.Size, f.Block, f.Depth
	if rw == "" {
		rw = "randwrite"
	}
	if size == "" {
		size = "100%"
	}
	if block == "" {
		block = "4k"
	}
	if depth == 0 {
		depth = 32
	}
	a := []string{"fio", "--name=lab", "--filename=" + f.Target, "--rw=" + rw, "--size=" + size, "--bs=" + block,
		fmt.Sprintf("--iodepth=%d", depth), fmt.Sprintf("--randseed=%d", f.Seed+1), "--ioengine=io_uring", "--direct=1",
		"--verify=crc32c", "--verify_fatal=1", "--verify_state_save=0", "--allow_mounted_write=0", "--allow_file_create=0", "--minimal"}
	if f.Verify {
		a = append(a, "--verify_only=1")
	}
	if f.Runtime > 0 {
		a = append(a, "--time_based=1", fmt.Sprintf("--runtime=%dms", Scale(f.Runtime).Milliseconds()))
	}
	return append(a, f.Extra...)
}

// Fio runs the job on n; a mismatch or an I/O error ends the test.
func (n *Node) Fio(f Fio) {
	n.lab.t.Helper()
	n.RunFor(2*time.Minute+f.Runtime, f.Args()...)
}

// StartFio runs the job in the background.
func (n *Node) StartFio(name string, f Fio) *Proc {
	n.lab.t.Helper()
	return n.Start(name, f.Args()...)
}
