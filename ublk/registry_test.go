package ublk

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"
)

func TestMajors(t *testing.T) {
	g := NewRegistry()
	mustRegister := func(number uint32, name string, want uint32) {
		t.Helper()
		if got, err := g.Register(number, name); got != want || err != nil {
			t.Errorf("Register(%d, %s) = %d, %v; want %d", number, name, got, err, want)
		}
	}
	mustRegister(147, "drbd", 147)
	mustRegister(254, "other", 254)
	mustRegister(0, "dynamic", 253)
	mustRegister(511, "last", 511)
	if _, err := g.Register(147, "drbd"); !errors.Is(err, unix.EBUSY) || !strings.Contains(err.Error(), "drbd has it") {
		t.Errorf("147 twice: %v", err)
	}
	if _, err := g.Register(512, "beyond"); !errors.Is(err, unix.EINVAL) {
		t.Errorf("512: %v", err)
	}
	for range 251 {
		if _, err := g.Register(0, "filler"); err != nil {
			t.Fatal(err)
		}
	}
	if n, err := g.Register(0, "one too many"); !errors.Is(err, unix.EBUSY) {
		t.Errorf("got %d, %v", n, err)
	}
}

func TestMinors(t *testing.T) {
	g := NewRegistry()
	if _, err := g.Register(147, "drbd"); err != nil {
		t.Fatal(err)
	}
	d := Disk{Name: "r0/0"}
	if err := g.Add(147, 0, d); err != nil {
		t.Error(err)
	}
	if err := g.Add(147, 0, Disk{Name: "r1/0"}); !errors.Is(err, unix.EBUSY) || !strings.Contains(err.Error(), "r0/0 has it") {
		t.Errorf("minor 0 twice: %v", err)
	}
	if err := g.Add(147, 1<<20, d); !errors.Is(err, unix.EINVAL) {
		t.Errorf("minor 2^20: %v", err)
	}
	if got, ok := g.Disk(147, 0); !ok || got != d {
		t.Errorf("Disk = %+v, %v", got, ok)
	}
	g.Remove(147, 0)
	if _, ok := g.Disk(147, 0); ok {
		t.Error("still there")
	}
}

func TestRegistryPanics(t *testing.T) {
	for name, f := range map[string]func(g *Registry){
		"minor of a free major":     func(g *Registry) { _ = g.Add(9, 0, Disk{}) },
		"remove a minor that isn't": func(g *Registry) { g.Remove(147, 5) },
	} {
		t.Run(name, func(t *testing.T) {
			g := NewRegistry()
			if _, err := g.Register(147, "drbd"); err != nil {
				t.Fatal(err)
			}
			defer func() {
				if recover() == nil {
					t.Error("no panic")
				}
			}()
			f(g)
		})
	}
}

func TestBlockMajors(t *testing.T) {
	got, err := blockMajors(strings.NewReader("Character devices:\n  1 mem\n147 char\n\nBlock devices:\n  7 loop\n  8 sd\n259 blkext\n"))
	if d := cmp.Diff(map[uint32]string{7: "loop", 8: "sd", 259: "blkext"}, got); d != "" || err != nil {
		t.Errorf("%v %s", err, d)
	}
	if err := NewRegistry().ReserveKernel(); err != nil {
		t.Error(err)
	}
}
