package storm

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// This file checks and counts what has become of each block that was corrupted in a round.
//
// Blocks are corrupted in three of four rounds of a pair, and in one of five of a cluster: on one disk each, by one bit
// or to zeroes. No disk is invalidated or replaced meanwhile. Corruption that is served or copied, or that a scrub
// leaves, fails the round, except in the cases below. Unless it is repaired after all, it then has to end as a finding,
// or as a block that a resync has saved and health names.
//
//   - The block was written since its checksum was last stored on any disk. The storm reads the stored pages when the round
//     begins. The corrupt disk has crashed since, or the write was of one sector.
//   - The other copy may lack an answered write (docs/internals/checksums.md). The corrupt disk has crashed: under protocol
//     A or B, while the disks were not in sync, or in a round in which a disk has lost its cache beside a living Primary.
//   - No other copy was in reach of a read. The corrupt disk has crashed. A write before or after the read has reached no
//     good disk, or the read has taken two seconds.

// These are the ways in which corruption can escape, and its possible outcomes.
const (
	served = "served"
	copied = "copied"

	repaired  = "repaired"
	asFinding = "a finding"
	asSaved   = "a saved block"
)

// An excuse is a reason why a daemon could not tell corruption from a write. Such corruption still has to end as a
// finding, or as a block that the resync has saved.
type excuse string

const (
	noExcuse     excuse = "WITHOUT an excuse"
	writtenSince excuse = "written since its checksum was stored"

	// In these cases a daemon knows of no good copy, because the other one may lack an answered write, or is out of reach.
	// docs/internals/checksums.md has the rules.
	afterAsyncCrash excuse = "no good copy after a crash under protocol A or B"
	afterCrashApart excuse = "no good copy after a crash while the disks were not in sync"
	afterLostCache  excuse = "no good copy after a crash beside a lost cache"
	servedAlone     excuse = "no good copy in reach of a read"
)

// corruption is what has happened to a block since it was corrupted.
type corruption struct {
	on       *native.Node
	data     []byte
	isRead   bool
	beside   map[string]bool // The troubles that it has met.
	copiedTo []*native.Node
	escapes  map[string]excuse // By served and copied.
	story    []string
}

func (x *corruption) note(format string, args ...any) {
	x.story = append(x.story, clock(time.Now())+" "+fmt.Sprintf(format, args...))
}

// escape keeps the first excuse for each way. Once corruption has been copied, any disk may serve it.
func (x *corruption) escape(way string, why excuse, how string) {
	if x.escapes == nil {
		x.escapes = map[string]excuse{}
	}
	if before, has := x.escapes[way]; !has || why == noExcuse && before != noExcuse {
		x.escapes[way] = why
		x.note("it is %s %s: %s", way, how, why)
	}
}

// excuseFor returns the excuse that applies to a corrupt block now.
func (p *plot) excuseFor(b *plotBlock) excuse {
	x := b.corruption
	switch why, wasCopied := x.escapes[copied]; {
	case wasCopied:
		return why
	case x.escapes[served] == servedAlone: // An application must not find it changed afterwards.
		return servedAlone
	case !b.isStored && (b.isPartial || p.hasCrashed[x.on]):
		return writtenSince
	case !p.hasCrashed[x.on]:
	case !p.isSynchronous:
		return afterAsyncCrash
	case p.crashedApart[x.on]:
		return afterCrashApart
	case p.hasLostCache:
		return afterLostCache
	}
	return noExcuse
}

// verdict returns an error if this outcome of the corruption is not allowed.
func (x *corruption) verdict(end string, present excuse) error {
	for way, why := range x.escapes {
		if why == noExcuse {
			return fmt.Errorf("it was %s while a good copy was in reach", way)
		}
	}
	if end == asFinding && present == noExcuse {
		return errors.New("it has not been repaired, although its checksum was stored")
	}
	return nil
}

// judge checks the corrupted blocks at the end of a round, when the disks are in sync again and no load runs. Afterwards
// all blocks of the plot have their right data.
func (p *plot) judge(primary *native.Node, minor int, write writer, counts counters) error {
	p.stop()
	p.reading.Lock()
	defer p.reading.Unlock()
	disks := p.disks
	if disks == nil {
		return nil
	}
	volume, err := native.Dial(primary.Socket(minor))
	if err != nil {
		return err
	}
	wrongBefore := 0
	for _, b := range p.blocks {
		wrongBefore += min(1, len(b.wrongOn(disks)))
		if b.corruption != nil && b.corruption.isRead {
			p.read(volume, b)
		}
	}
	_ = volume.Close() // It has only read.
	scrub, err := scrubOn(primary)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.watch()
	p.disks = nil
	var all []error
	var spoiled []*plotBlock
	differing := 0
	for _, b := range p.blocks {
		wrong := b.wrongOn(disks)
		if len(wrong) > 0 {
			spoiled = append(spoiled, b)
		}
		if len(wrong) > 0 && len(wrong) < len(disks) {
			differing++
		}
		if err := p.judgeBlock(b, wrong, len(disks), counts); err != nil {
			all = append(all, fmt.Errorf("the block at offset %d: %w", b.at, err))
		}
		b.corruption = nil
	}
	if int(scrub.Left) != differing || int(scrub.Rewritten) > wrongBefore {
		all = append(all, fmt.Errorf("%d blocks were corrupt and %d still differ, but the scrub says %+v", wrongBefore, differing, scrub))
		for _, left := range scrub.Blocks {
			for _, n := range disks {
				all = append(all, fmt.Errorf("%s has %x... at offset %d", n.Name, n.BlockOnDisk(0, int64(left.Offset))[:24], left.Offset))
			}
		}
	}
	for _, b := range spoiled {
		b.want, b.isPartial = p.random(blockSize), false
		all = append(all, write(b.at, b.want))
	}
	if len(spoiled) > 0 {
		all = append(all, scrubbed(primary)) // That ends the finding of the last one.
	}
	return errors.Join(all...)
}

// judgeBlock counts a block. wrong are the disks that do not have its data after a scrub.
func (p *plot) judgeBlock(b *plotBlock, wrong []*native.Node, disks int, counts counters) (err error) {
	x := b.corruption
	if x == nil {
		if len(wrong) > 0 {
			return fmt.Errorf("it has changed on %s, and was not corrupted", wrong[0].Name)
		}
		return nil
	}
	end, why := repaired, p.excuseFor(b)
	switch {
	case len(wrong) == disks:
		end = asSaved
		if !slices.ContainsFunc(x.copiedTo, func(n *native.Node) bool { return p.hasSaved(n, b.want) }) {
			err = errors.New("no disk has its data, and health names no saved copy")
		}
	case len(wrong) > 0:
		end = asFinding
		if !until(lab.Scale(healthWithin), func() bool { return warnsOfDifference(wrong[0]) }) {
			err = fmt.Errorf("its copies differ, and health on %s does not warn", wrong[0].Name)
		}
	case x.escapes[served] == writtenSince && disks == 2: // Two other disks would backfill the checksum from each other, and repair the block.
		end = asSaved
		if !p.hasSaved(x.on, x.data) {
			err = errors.New("it was served and then overwritten, and health names no saved copy")
		}
	}
	counts["corruption: blocks"]++
	for name := range x.beside {
		counts["corruption: beside "+name]++
	}
	if end == repaired {
		counts["corruption: repaired"]++
	} else {
		counts[fmt.Sprintf("corruption: ended as %s, %s", end, why)]++
	}
	for _, way := range []string{served, copied} {
		counts[fmt.Sprintf("corruption: %s, %s", way, noExcuse)] += 0
		if why, has := x.escapes[way]; has {
			counts[fmt.Sprintf("corruption: %s, %s", way, why)]++
		}
	}
	if err = errors.Join(err, x.verdict(end, why)); err != nil {
		return fmt.Errorf("%w\n  %s\n  its end: %s", err, strings.Join(x.story, "\n  "), end)
	}
	return nil
}

func warnsOfDifference(n *native.Node) bool {
	report, _, err := n.Health()
	return err == nil && slices.ContainsFunc(report.Resources[0].Findings, func(f health.Finding) bool { return f.Kind == health.BlocksDiffer })
}

// hasSaved reports whether a resync of this round has saved a block on a node, and health says so.
func (p *plot) hasSaved(n *native.Node, block []byte) bool {
	hasData := func(path string) bool {
		info, statErr := os.Stat(path)
		data, err := os.ReadFile(path)
		return statErr == nil && err == nil && info.ModTime().After(p.begun) && bytes.Contains(data, block)
	}
	return until(lab.Scale(healthWithin), func() bool {
		files, _ := filepath.Glob(n.Root("/var/lib/urbd/scrub/" + native.Resource + "/resyncs/*.blocks"))
		_, text, _ := n.Health()
		return slices.ContainsFunc(files, hasData) && strings.Contains(text, "The old copies are saved")
	})
}

// scrubOn runs a whole scrub. It waits for one that a daemon has begun by itself, which may cover only a part.
func scrubOn(n *native.Node) (_ *control.Scrub, err error) {
	var out lab.Output
	until(lab.Scale(time.Minute), func() bool {
		out, err = n.Exec(10*time.Minute, "", "urbdadm", "scrub", native.Resource, "--restart")
		return out.Status != 2
	})
	if err != nil || out.Status > 1 {
		return nil, errors.Join(err, fmt.Errorf("%s: scrub ends with %d: %s%s", n.Name, out.Status, out.Stdout, out.Stderr))
	}
	var all map[string]control.Scrubs
	if out, err = n.Exec(time.Minute, "", "urbdadm", "scrub", native.Resource, "--status", "--json"); err == nil {
		err = json.Unmarshal([]byte(out.Stdout), &all)
	}
	if err != nil || all[native.Resource].Complete == nil {
		return nil, errors.Join(err, fmt.Errorf("%s knows no complete scrub: %s%s", n.Name, out.Stdout, out.Stderr))
	}
	return all[native.Resource].Complete, nil
}

// scrubbed returns an error unless a whole scrub leaves all copies equal.
func scrubbed(n *native.Node) error {
	scrub, err := scrubOn(n)
	if err == nil && scrub.Left > 0 {
		err = fmt.Errorf("%s: a scrub leaves blocks that differ: %+v", n.Name, scrub)
	}
	return err
}

// falseAlarms returns an error if, since the last call, a node has logged a mismatch of a block that was not corrupted
// there.
func falseAlarms(nodes []*native.Node, counts counters) (all error) {
	for _, n := range nodes {
		count, err := n.TakeMismatches()
		counts["corruption: mismatches in the logs"] += count
		all = errors.Join(all, err)
	}
	return all
}
