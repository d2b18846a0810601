package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/cli/refusal"
)

// options are all options of all commands.
type options struct {
	force, quiet, verbose, dryRun, ignoreSanity, help, version bool

	nodeID        int // It is -1 if the option was not given.
	maxBioSize    uint64
	effectiveSize uint64 // bytes, or the number as it was typed if effectiveSizeIsPlain
	keptPeers     uint64 // a mask of node ids
	keptSlots     uint64 // a mask of bitmap slots
	maxPeers      uint32 // It is 0 if the option was not given.
	bitmapMode    string
	diskfulPeers  uint64
	stripes       uint64
	stripeKB      uint64
	bitmapBlock   uint64
	stripesGiven  bool
	currentUUID   string
	varLib        string
	format        string
	consistent    bool
	upToDate      bool
	peersOutdated bool
	rotateUUIDs   bool
	checksums     bool
	noChecksums   bool

	effectiveSizeIsPlain bool // The number has no unit.

	given map[string]bool
}

// option is one option: what it is called, and what it does with its value.
type option struct {
	name  string
	short byte
	value string // what the value is called in the help, empty: no value
	help  string
	set   func(*options, string) error
}

func flagOption(name string, short byte, help string, p func(*options) *bool) option {
	return option{name, short, "", help, func(o *options, _ string) error { *p(o) = true; return nil }}
}

// optionTable is in the order of the help.
var optionTable = []option{
	flagOption("force", 'f', "Answer every question with yes, and accept a plain file as the device.", func(o *options) *bool { return &o.force }),
	flagOption("quiet", 'q', "This has no effect. It is accepted because scripts for DRBD give it.", func(o *options) *bool { return &o.quiet }),
	flagOption("verbose", 'v', "This has no effect. It is accepted because scripts for DRBD give it.", func(o *options) *bool { return &o.verbose }),
	flagOption("dry-run", 0, "Do everything except writing to the device.", func(o *options) *bool { return &o.dryRun }),
	flagOption("tentative", 0, "This is another name of --dry-run.", func(o *options) *bool { return &o.dryRun }),
	flagOption("ignore-sanity-checks", 0, "Let create-md go on although it cuts off the end of the data.", func(o *options) *bool { return &o.ignoreSanity }),
	{"node-id", 'i', "N", "Name the peer for get-gi, show-gi, set-gi and forget-peer, and for create-md when it converts v08.", setNodeID},
	{"peer-max-bio-size", 'p', "BYTES", "Have create-md record the largest request that the peer is known to take.", setMaxBioSize},
	{"effective-size", 'Z', "SIZE", "Have create-md record this size of the volume, with K, M, G, T or s. A plain number counts bytes, and sectors under the name drbdmeta.", setEffectiveSize},
	{"diskful-peers", 'D', "IDS", "Have create-md record that these node ids have a disk, as in 1,2 or the mask 0x6.", func(o *options, v string) (err error) {
		o.diskfulPeers, err = nodeMask(v)
		return err
	}},
	{"al-stripes", 's', "N", "Have create-md or restore-md spread the activity log over this many stripes.", func(o *options, v string) (err error) {
		o.stripesGiven = true
		o.stripes, err = size(v)
		return err
	}},
	{"al-stripe-size-kB", 'z', "KB", "Give each stripe of the activity log this size.", func(o *options, v string) (err error) {
		o.stripesGiven = true
		o.stripeKB, err = size(v)
		return err
	}},
	{"bitmap-block-size", 'B', "BYTES", "Have create-md or convert-dump let one bit of the bitmap stand for this much data: a power of two from 4k to 1M.", setBitmapBlock},
	{"initialize-bitmap", 'b', "MODE", "With set-all, have create-md mark all blocks. With zeroout or pwrite it marks none, even when it converts. automatic and skip change nothing.", setBitmapMode},
	{"max-peers", 0, "N", "Have restore-md write this many bitmap slots.", setMaxPeers},
	{"peers", 0, "IDS", "Name the node ids that keep their bitmap slots in a conversion to v08, or under --max-peers.", func(o *options, v string) (err error) {
		o.keptPeers, err = nodeMask(v)
		return err
	}},
	{"bitmap-slots", 0, "N", "Name by its number the bitmap slot that a conversion to v08 keeps.", func(o *options, v string) (err error) {
		o.keptSlots, err = nodeMask(v)
		return err
	}},
	{"initial-current-uuid", 0, "UUID", "Have create-md begin with this data generation: 16 hex digits, or the word generate.", func(o *options, v string) error { o.currentUUID = v; return nil }},
	flagOption("consistent", 0, "Have create-md mark the data as consistent.", func(o *options) *bool { return &o.consistent }),
	flagOption("uptodate", 0, "Have create-md mark the data as UpToDate.", func(o *options) *bool { return &o.upToDate }),
	flagOption("peers-outdated", 0, "Have create-md mark the data of all peers as Outdated.", func(o *options) *bool { return &o.peersOutdated }),
	flagOption("rotate-uuids", 0, "Have create-md begin a further generation, so that this disk is newer than those with the initial one.", func(o *options) *bool { return &o.rotateUUIDs }),
	flagOption("checksums", 0, "Have create-md give the disk a checksum for each block, also if data of an unknown size may need that 0.1 % of its room.", func(o *options) *bool { return &o.checksums }),
	flagOption("no-checksums", 0, "Have create-md give the disk no checksums, also when it grows. By default it gets them if its data leave the room.", func(o *options) *bool { return &o.noChecksums }),
	{"output-format", 'o', "FORMAT", "Have dump-superblock print as auto, hex, binary or json.", func(o *options, v string) error { o.format = v; return nil }},
	{"var-lib-drbd", 0, "DIR", "Note the sizes of devices in this folder, instead of /var/lib/urbd and /var/lib/drbd.", func(o *options, v string) error { o.varLib = v; return nil }},
	flagOption("help", 'h', "Print this help.", func(o *options) *bool { return &o.help }),
	flagOption("version", 'V', "Print the version.", func(o *options) *bool { return &o.version }),
}

func setNodeID(o *options, v string) error {
	n, err := strconv.Atoi(v)
	if err != nil || n < 0 || n > 31 {
		return fmt.Errorf("node-id out of range (0...31)")
	}
	o.nodeID = n
	return nil
}

const maxBioSize = 1 << 20

func setMaxBioSize(o *options, v string) (err error) {
	if o.maxBioSize, err = size(v); err != nil || o.maxBioSize > maxBioSize {
		return fmt.Errorf("peer-max-bio-size out of range (0...1M)")
	}
	return nil
}

// These are the values of --initialize-bitmap.
const (
	bitmapAutomatic = "automatic"
	bitmapZeroOut   = "zeroout"
	bitmapPwrite    = "pwrite"
	bitmapSetAll    = "set-all"
	bitmapSkip      = "skip" // A new bitmap is cleared all the same, because old bits would cause a needless resync.
)

func setBitmapMode(o *options, v string) error {
	modes := []string{bitmapAutomatic, bitmapZeroOut, bitmapPwrite, bitmapSetAll, bitmapSkip}
	if !slices.Contains(modes, v) {
		return fmt.Errorf("invalid initialize-bitmap-mode \"%s\", should be one of %s", v, strings.Join(modes, ", "))
	}
	o.bitmapMode = v
	return nil
}

func setBitmapBlock(o *options, v string) error {
	n, err := size(v)
	if err != nil || n < 4<<10 || n > 1<<20 || n&(n-1) != 0 {
		return fmt.Errorf("bitmap-block-size must be a power of 2 within [4k .. 1M], not '%s'", v)
	}
	o.bitmapBlock = n
	return nil
}

func setMaxPeers(o *options, v string) error {
	n, err := strconv.ParseUint(v, 10, 32)
	if err != nil || n < 1 || n > 31 {
		return fmt.Errorf("max-peers out of range (1...31)")
	}
	o.maxPeers = uint32(n)
	return nil
}

func setEffectiveSize(o *options, v string) (err error) {
	o.effectiveSize, err = size(v)
	o.effectiveSizeIsPlain = strings.Trim(v, "0123456789") == ""
	return err
}

// size reads a number with an optional unit: s sectors, K, M, G, T, P bytes.
func size(v string) (uint64, error) {
	units := map[byte]uint64{'s': 512, 'k': 1 << 10, 'm': 1 << 20, 'g': 1 << 30, 't': 1 << 40, 'p': 1 << 50}
	factor := uint64(1)
	if n := len(v); n > 1 {
		if f, ok := units[v[n-1]|0x20]; ok {
			v, factor = v[:n-1], f
		}
	}
	n, err := strconv.ParseUint(v, 10, 64)
	if err != nil || n != 0 && n*factor/n != factor {
		return 0, fmt.Errorf("'%s' is not a size", v)
	}
	return n * factor, nil
}

// parse splits args into options and the rest. As with getopt options may stand
// anywhere, long ones may be shortened as long as they are unique, and "--" ends
// them.
func parse(args []string) (options, []string, error) {
	o := options{nodeID: -1, stripes: 1, stripeKB: 32, bitmapBlock: 4096, bitmapMode: bitmapAutomatic, format: "auto", given: map[string]bool{}}
	var rest []string
	for s := (getopt.Scanner{Rest: args, Options: acceptedOptions}); s.More(); {
		switch item, mistake := s.Next(); {
		case mistake != nil:
			return o, nil, fail(exitUsage, refuseOption(mistake))
		case item.Name == "":
			rest = append(rest, item.Typed)
		default:
			if err := o.apply(optionNamed(item.Name), item.Value); err != nil {
				return o, nil, err
			}
		}
	}
	return o, rest, nil
}

func acceptedOptions() (all []getopt.Option) {
	for _, opt := range optionTable {
		arg := getopt.Required
		if opt.value == "" {
			arg = getopt.None
		}
		all = append(all, getopt.Option{Name: opt.name, Short: opt.short, Arg: arg})
	}
	return all
}

// optionNamed takes the whole name of an option of the table.
func optionNamed(name string) *option {
	return &optionTable[slices.IndexFunc(optionTable, func(opt option) bool { return opt.name == name })]
}

func refuseOption(m *getopt.Mistake) *refusal.Error {
	switch {
	case m.Kind == getopt.UnknownLetter:
		return refusal.Because("%v", m).Then("'urbdmeta --help' lists the options.")
	case m.Kind == getopt.UnwantedValue:
		return refusal.Because("%v", m).Then("Leave out the '=' and the value.")
	case m.Kind == getopt.MissingValue:
		return refusal.Because("%v", m).Then("Write it as --%s=%s.", m.Name, optionNamed(m.Name).value)
	case m.Kind == getopt.Ambiguous && m.Name != "":
		return refusal.Because("option '--%s' is ambiguous", m.Name).
			Then("Write the whole name of the option. 'urbdmeta --help' lists the options.")
	}
	return refusal.Because("unrecognized option '--%s'", m.Name).Then("%s", adviseOnOption(m.Name))
}

func (o *options) apply(opt *option, value string) error {
	o.given[opt.name] = true
	if err := opt.set(o, value); err != nil {
		return fail(exitBadInput, refusal.Because("%w", err).Then("Correct the value of --%s: %s.", opt.name, opt.help))
	}
	return nil
}

// nodeMask reads a list of node ids, or a mask that begins with 0x.
func nodeMask(text string) (mask uint64, err error) {
	if hex, is := strings.CutPrefix(text, "0x"); is {
		return strconv.ParseUint(hex, 16, 32)
	}
	for id := range strings.SplitSeq(text, ",") {
		n, err := strconv.ParseUint(id, 10, 8)
		if err != nil || n > 31 {
			return 0, fmt.Errorf("'%s' is no node id from 0 to 31", id)
		}
		mask |= 1 << n
	}
	return mask, nil
}
