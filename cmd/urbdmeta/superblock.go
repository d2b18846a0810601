package main

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/replication/md"
)

// This file has dump-superblock. Its JSON is written by hand, to have the keys, the order and the layout of drbdmeta's.

// dumpSuperblock prints the superblock alone, valid or not: as JSON, as hex
// dump, or as it is.
func (c *call) dumpSuperblock() error {
	at, err := md.Locate(c.placement, c.dev.size)
	if err != nil {
		return err
	}
	block := make([]byte, md.BlockSize)
	if _, err := c.dev.ReadAt(block, int64(at)); err != nil {
		return fmt.Errorf("reading the superblock at byte %d: %w", at, err)
	}
	switch c.opt.format {
	case "hex":
		_, err = io.WriteString(c.stdout, hex.Dump(block))
	case "bin", "binary":
		_, err = c.stdout.Write(block)
	case "json", "auto":
		err = c.jsonSuperblock(block, at)
	default:
		return fail(exitBadInput, refusal.Because("invalid output-format '%s', should be one of auto, hex, binary, json", c.opt.format).
			Then("Correct --output-format, or leave it out."))
	}
	return err
}

func (c *call) hexdumpSuperblock() error {
	c.opt.format = "hex"
	return c.dumpSuperblock()
}

const exitNotFound = 3 // dump-superblock has found no valid superblock.

// jsonSuperblock prints the fields in the order of the block on disk.
func (c *call) jsonSuperblock(block []byte, at uint64) error {
	sb, err := md.Decode(block)
	valid := "VALID_MD_FOUND"
	if err == nil {
		err = sb.CheckFields()
	}
	if err == nil {
		_, err = sb.CheckPlace(c.placement, c.dev.size)
	}
	bad, isBad := errors.AsType[*md.Error](err)
	if isBad {
		valid = "NO_VALID_MD_FOUND"
	}
	j := jsonPrinter{bufio.NewWriter(c.stdout)}
	j.printf("{\n")
	if sb.Version == md.V08 {
		j.super08(&sb, block)
	} else {
		j.super09(&sb, block)
	}
	j.meta(c, at, sb.Version, valid)
	j.printf("}\n")
	if err := j.Flush(); err != nil {
		return err
	}
	if bad != nil {
		fmt.Fprintln(c.stderr, bad.Detail)
		return failPrinted(exitNotFound, refusal.Because("%w", bad).Then("%s", c.adviseOnMetaData(bad.Problem)))
	}
	return nil
}

type jsonPrinter struct{ *bufio.Writer }

func (j jsonPrinter) printf(format string, args ...any) { fmt.Fprintf(j.Writer, format, args...) }

func (j jsonPrinter) uuid(name string, v uint64)  { j.printf("  %q: \"0x%016X\",\n", name, v) }
func (j jsonPrinter) word(name string, v uint32)  { j.printf("  %q: \"0x%08X\",\n", name, v) }
func (j jsonPrinter) number(name string, v int64) { j.printf("  %q: %d,\n", name, v) }

func magicOf(block []byte) uint32 { return binary.BigEndian.Uint32(block[0x3c:]) }

// common prints the fields that both versions have.
func (j jsonPrinter) common(sb *md.Superblock, flags md.Flags, block []byte) {
	j.word("flags", uint32(flags))
	j.word("magic", magicOf(block))
	j.number("md_size_sect", int64(sb.MDSize))
	j.number("al_offset", int64(sb.ALOffset))
	j.number("al_nr_extents", int64(sb.ALExtents))
	j.number("bm_offset", int64(sb.BMOffset))
	j.number("bm_bytes_per_bit", int64(sb.BytesPerBit))
	j.number("la_peer_max_bio_size", int64(sb.PeerMaxBioSize))
	j.number("al_stripes", int64(sb.Ring.Stripes))
	j.number("al_stripe_size_4k", int64(sb.Ring.StripeBlocks))
}

func (j jsonPrinter) super09(sb *md.Superblock, block []byte) {
	be := binary.BigEndian
	j.number("effective_size", int64(sb.EffectiveSize))
	j.uuid("current_uuid", sb.CurrentUUID)
	j.uuid("device_uuid", sb.DeviceUUID)
	j.common(sb, sb.Flags, block)
	j.printf("  \"peers\": [\n")
	for n, p := range sb.Peers {
		rec := block[0x70+32*n:]
		j.printf("    { \"bitmap_uuid\": \"0x%016X\",  \"bitmap_dagtag\": %d,  \"flags\": \"0x%08X\",  \"bitmap_index\": %d,  \"reserved_u32\": [ \"0x%08X\", \"0x%08X\" ] }%s\n",
			p.BitmapUUID, p.BitmapDagtag, uint32(p.Flags), p.BitmapIndex, be.Uint32(rec[24:]), be.Uint32(rec[28:]), comma(n < md.MaxNodes-1))
	}
	j.printf("  ],\n")
	j.number("bm_max_peers", int64(sb.MaxPeers))
	j.number("node_id", int64(sb.NodeID))
	j.uuid("members", sb.Members)
	j.uuid("features", be.Uint64(block[0x18:]))
	j.printf("  \"reserved_u64\": [ \"0x%016X\", \"0x%016X\" ],\n", be.Uint64(block[0x20:]), be.Uint64(block[0x28:]))
	j.printf("  \"reserved_u32\": [ \"0x%08X\", \"0x%08X\" ],\n", be.Uint32(block[0x68:]), be.Uint32(block[0x6c:]))
	j.history("history_uuids", sb.History[:])
	j.padding(block, 0x570)
}

func (j jsonPrinter) super08(sb *md.Superblock, block []byte) {
	g := sb.GenOf08()
	j.number("la_size_sect", int64(sb.EffectiveSize))
	j.history("uuid", []uint64{g.Current, g.Bitmap, g.History[0], g.History[1]})
	j.uuid("device_uuid", sb.DeviceUUID)
	j.common(sb, g.Flags, block)
	j.padding(block, 0x60)
}

func (j jsonPrinter) history(name string, uuids []uint64) {
	j.printf("  %q: [", name)
	for i, u := range uuids {
		if i%4 == 0 {
			j.printf("\n   ")
		}
		j.printf(" \"0x%016X\"%s", u, comma(i < len(uuids)-1))
	}
	j.printf("\n  ],\n")
}

// padding lists the bytes that should be zero and are not, by offset.
func (j jsonPrinter) padding(block []byte, from int) {
	j.printf("  \"padding\": { \"start\": %d, \"end\": %d, \"non-zero\": {", from, len(block))
	sep := ""
	for i, b := range block[from:] {
		if b != 0 {
			j.printf("%s \"%d\": \"0x%02X\"", sep, from+i, b)
			sep = ","
		}
	}
	j.printf(" } },\n")
}

func (j jsonPrinter) meta(c *call, at uint64, v md.Version, valid string) {
	host, err := os.Hostname()
	if err != nil {
		host = "localhost"
	}
	looks := "unknown"
	if v != 0 {
		looks = v.String()
	}
	j.printf("  \"#meta\": {\n")
	j.printf("    \"dump_time_utc\": %q,\n", c.now().UTC().Format(time.DateTime)+"Z")
	j.printf("    \"dump_host\": %q,\n    \"md_device_name\": %q,\n", host, c.device)
	j.printf("    \"dump_offset\": %d,\n    \"bd_size\": %d,\n", at, c.dev.size)
	j.printf("    \"dumped_as\": %q,\n    \"looks_like\": %q,\n    \"valid\": %q\n  }\n", c.version, looks, valid)
}

func comma(more bool) string {
	if more {
		return ","
	}
	return ""
}
