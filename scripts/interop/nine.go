package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/interop/pair"
	"github.com/urbd/urbd/scripts/interop/rows"
)

// modules9Env names a folder with the modules of DRBD 9 for the guest's kernel: drbd.ko and
// drbd_transport_tcp.ko.
const modules9Env = "URBD_DRBD9"

// mark9 stands before the names of rows that run beside DRBD 9.
const mark9 = "9:"

// nine tells whether the pairs are of DRBD 9.
func (o *options) nine() bool { return strings.Contains(o.pairs, "9") }

// rows9 are the rows that are for DRBD 9, too.
func rows9(all []*rows.Row) (some []*rows.Row) {
	for _, r := range all {
		if r.Has("9") {
			c := *r
			c.Name = mark9 + r.Name
			some = append(some, &c)
		}
	}
	return some
}

// beside9 runs the rows that are for DRBD 9, where its modules are.
func beside9(ctx context.Context, o options, all []*rows.Row) bool {
	folder := os.Getenv(modules9Env)
	if len(all) == 0 {
		return true
	}
	if folder == "" {
		fmt.Printf("%d rows beside DRBD 9 were left out: %s names no folder with its modules\n", len(all), modules9Env)
		return true
	}
	if !o.nine() {
		o.pairs = strings.Join(pair.Names9, ",")
	}
	o.out = filepath.Join(o.out, "nine")
	return outside(ctx, o, all)
}

// build builds the programs. Those for DRBD 9 speak its dialect in a pair of their own, too.
func build(ctx context.Context, o options, bin string) error {
	if !o.nine() {
		return gotool.Build(ctx, bin, programs...)
	}
	_, err := gotool.Run(ctx, append([]string{"build", "-trimpath", "-ldflags", "-X github.com/urbd/urbd/control/node.pairs9=yes", "-o", bin + "/"}, programs...)...)
	return err
}

var programs = []string{"./cmd/urbd", "./cmd/urbdsetup", "./cmd/urbdmeta", "./scripts/interop"}

// shares are the folders that a guest has beside what it sees of this machine.
func shares(o options, bin string) []string {
	if o.nine() {
		return []string{bin, os.Getenv(modules9Env)}
	}
	return []string{bin}
}
