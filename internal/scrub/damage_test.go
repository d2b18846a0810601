package scrub

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/internal/stored/storedtest"
)

// scrub runs a scrub to its end, and lets all nodes hear of that.
func (c *cluster) scrub(o control.ScrubOptions) *control.Scrub {
	c.t.Helper()
	c.begin(0, o)
	s := c.await(0, slotLatest, control.ScrubFinished)
	time.Sleep(time.Minute)
	return s
}

var recordKind = stored.Kind{}

func TestDamagedRecordIsRefusedAndLogged(t *testing.T) {
	home, finished := statefile.NewHome(statefile.Roots{statefile.VarLib: t.TempDir()}, "r0"), &control.Scrub{ID: 1800000000, State: control.ScrubFinished}
	path := home.Path(statefile.ScrubRecord)
	if err := recordKind.Write(path, fileRecord{recordVersion, map[uint32]uint64{0: 7}, control.Scrubs{Latest: finished, Complete: finished}}); err != nil {
		t.Fatal(err)
	}
	storedtest.Damage(t, path, func() (fileRecord, error) {
		var log bytes.Buffer
		record := loadRecord(func(into any) error { return recordKind.Read(path, into) }, home, zerolog.New(&log))
		if record.Scrubs == (control.Scrubs{}) && strings.Contains(log.String(), `"weight":"finding"`) {
			return record, &stored.Error{Why: errors.New(log.String())}
		}
		return record, nil
	})
}

// The record has no checksum, or comes in the notes of a node of 0.4 that has read it.
func TestAbsurdRecordBlindsNoNode(t *testing.T) {
	for name, spoil := range map[string]func(*control.Scrubs){
		"a later complete scrub": func(all *control.Scrubs) { all.Complete.ID += 8e9 },
		"a later latest scrub":   func(all *control.Scrubs) { all.Latest.ID += 8e9 },
		"both later":             func(all *control.Scrubs) { all.Complete.ID += 8e9; all.Latest.ID += 8e9 },
		"the highest IDs":        func(all *control.Scrubs) { all.Complete.ID, all.Latest.ID = math.MaxUint64, math.MaxUint64 },
		"no latest scrub":        func(all *control.Scrubs) { all.Complete.ID, all.Latest = 9e9, nil },
		"the highest step":       func(all *control.Scrubs) { all.Complete.Step, all.Latest.Order = math.MaxUint64, math.MaxUint32 },
		"a one-off job as the latest": func(all *control.Scrubs) {
			all.Latest.ID, all.Latest.State, all.Latest.Options.Undo = 9e9, control.ScrubRunning, 1
		},
	} {
		for _, isTold := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", told: ", isTold), func(t *testing.T) {
				inCluster(t, mib, mib, func(t *testing.T, c *cluster) {
					c.scrub(control.ScrubOptions{})
					c.shutDown(1)
					path, record := c.homes[1].Path(statefile.ScrubRecord), fileRecord{}
					if err := recordKind.Read(path, &record); err != nil {
						t.Fatal(err)
					}
					spoil(&record.Scrubs)
					tell := func() {
						for i := 0; isTold && i < nodes; i += 2 {
							c.managers[i].Take(1, Note{Complete: record.Complete})
							c.managers[i].Take(1, Note{Latest: record.Latest})
						}
					}
					if text, _ := json.Marshal(record); os.WriteFile(path, text, 0o644) != nil {
						t.Fatal("the record cannot be written")
					}
					tell()
					c.boot(1)
					synctest.Wait()
					c.change(func() { c.disks[2][0] = 1 })
					c.scrub(control.ScrubOptions{})
					tell()
					for i, k := range c.managers {
						if s := k.Scrubs().Complete; s == nil || s.Left != 1 {
							t.Errorf("node %d takes %+v for the last result", i, s)
						}
					}
				})
			})
		}
	}
}

// 0.4 has spread a stray scrub to all nodes, and has found a difference since.
func TestResultBehindAStrayScrubComesBack(t *testing.T) {
	inCluster(t, mib, mib, func(t *testing.T, c *cluster) {
		stray := *c.scrub(control.ScrubOptions{})
		stray.ID += 8e9
		c.change(func() { c.disks[2][0] = 1 })
		latest := c.scrub(control.ScrubOptions{})
		for i := range uint8(nodes) {
			c.shutDown(i)
		}
		text := encode(fileRecord{recordVersion, map[uint32]uint64{0: 1}, control.Scrubs{Since: 1, Latest: latest, Complete: &stray}})
		if err := os.WriteFile(c.homes[0].Path(statefile.ScrubRecord), text, 0o644); err != nil {
			t.Fatal(err)
		}
		c.boot(0)
		if s := c.await(0, slotComplete, control.ScrubFinished); s.Left != 1 {
			t.Errorf("%+v", s)
		}
	})
}

func TestUndoMissesEachBlock(t *testing.T) {
	const head, record = 10, 24 + 2*block
	cutTo := func(size int64) func(string) error { return func(path string) error { return os.Truncate(path, size) } }
	for name, x := range map[string]struct {
		spoil func(path string) error
		back  uint64
	}{
		"emptied":               {cutTo(0), 0},
		"cut behind its head":   {cutTo(head), 0},
		"cut inside a record":   {cutTo(head + 3*record/2), 1},
		"cut between two":       {cutTo(head + 2*record), 2},
		"removed":               {os.Remove, 0},
		"zeroes as its end":     {func(path string) error { return errors.Join(cutTo(head+record)(path), cutTo(4<<30)(path)) }, 1},
		"its last byte changed": {func(path string) error { return errors.Join(cutTo(head+3*record-1)(path), cutTo(head+3*record)(path)) }, 2},
	} {
		// The number of blocks is known either by the record, as with a repair of 0.4, or beside the file of an earlier repair.
		for _, isEarlier := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", earlier: ", isEarlier), func(t *testing.T) {
				inCluster(t, mib, mib, func(t *testing.T, c *cluster) {
					c.change(func() { c.disks[1][0], c.disks[1][block], c.disks[1][5*block] = 1, 1, 1 })
					id := c.scrub(withRepair).ID
					files, _ := filepath.Glob(filepath.Join(c.homes[0].Path(statefile.Scrubs), fmt.Sprint(id, ".*"))) // The blocks, and then their count.
					err := x.spoil(files[0])
					if isEarlier {
						c.change(func() { c.disks[1][9*block] = 1 })
					} else {
						err = errors.Join(err, os.Remove(files[1]))
					}
					if err != nil {
						t.Fatal(err)
					}
					c.scrub(withRepair)
					c.begin(1, control.ScrubOptions{Undo: id})
					if s := c.await(1, slotOneOff, control.ScrubStopped); s.Repaired != x.back || !strings.Contains(s.Why, c.homes[0].Path(statefile.Scrubs)) {
						t.Errorf("%+v", s)
					}
				})
			})
		}
	}
}
