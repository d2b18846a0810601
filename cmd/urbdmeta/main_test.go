package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/cli/terminal/terminaltest"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// TestExitCodes: what scripts look at.
func TestExitCodes(t *testing.T) {
	none, fresh, crashed := sparse(t, 4*mib), sparse(t, 4*mib), sparse(t, 4*mib)
	for _, f := range []string{fresh, crashed} {
		must(t, urbdmeta(t, "", "--force", "12", "v09", f, "internal", "create-md", "1"))
	}
	on(t, crashed, md.Internal, func(f *mdfile.File) {
		f.Super.Flags = md.PrimaryInd | md.Consistent
		if err := f.Store(); err != nil {
			t.Fatal(err)
		}
	})
	for _, c := range []struct {
		args   string
		code   int
		stderr string // has to be in it
	}{
		{"", 20, "USAGE"},
		{"--help", 0, ""},
		{"12", 20, "USAGE"},
		{"12 v10", 20, "Unknown format 'v10'."},
		{"12 v07 NONE internal dump-md", 20, "not supported"},
		{"abc v09 NONE internal dump-md", 20, "'abc' is not a valid minor number."},
		{"12 v09 NONE", 20, "Too few arguments for format"},
		{"12 v09 NONE foo dump-md", 20, "'foo' is not a valid index number."},
		{"12 v09 NONE 256 dump-md", 20, "'256' is not a valid index number."},
		{"12 v09 NONE internal", 20, "command missing"},
		{"12 v09 NONE internal foo", 20, "Unknown command 'foo'."},
		{"12 v09 NONE internal get-gi", 10, "The get-gi command requires the --node-id option"},
		{"--node-id 1 12 v09 NONE internal dump-md", 10, "The dump-md command does not accept the --node-id option"},
		{"--node-id 32 12 v09 NONE internal get-gi", 10, "node-id out of range (0...31)"},
		{"--node-id", 20, "option '--node-id' requires an argument"},
		{"--al 1", 20, "option '--al' is ambiguous"},
		{"--bogus", 20, "unrecognized option '--bogus'"},
		{"--force=1", 20, "option '--force' doesn't allow an argument"},
		{"-x", 20, "invalid option -- 'x'"},
		{"12 v09 NONE internal dump-md", 20, "is not a block device!"},
		{"--force 12 v09 /nonexistent internal dump-md", 20, "open(/nonexistent) failed: no such file"},
		{"--force 12 v09 NONE internal dump-md", 255, "No valid meta data found"},
		{"--force -i0 - v09 NONE internal get-gi", 255, "No valid meta data found"},
		{"--force 12 v09 NONE internal apply-al", 255, "No valid meta data found"},
		{"--force 12 v08 FRESH internal dump-md", 255, "No valid meta data found"},
		{"--force 12 v09 FRESH flex-external dump-md", 255, "No valid meta data found"},
		{"--force 12 v09 FRESH internal repair-md", 0, ""},
		{"--force 12 v09 FRESH internal apply-al", 0, ""},
		{"--force 12 v09 FRESH internal outdate", 5, "Device is inconsistent."},
		{"--force 12 v09 FRESH internal create-md", 20, "MAX_PEERS argument missing"},
		{"--force 12 v09 FRESH internal create-md 32", 20, "MAX_PEERS argument not in allowed range 1 .. 31."},
		{"--force 12 v09 FRESH internal create-md 1 --al-stripes 1025", 10, "invalid (too large) al-stripe* settings"},
		{"--force 12 v09 FRESH internal create-md 1 --al-stripe-size-kB 4", 10, "invalid (too small) al-stripe* settings"},
		{"--force 12 v09 FRESH internal create-md 1 --peer-max-bio-size 2M", 10, "peer-max-bio-size out of range (0...1M)"},
		{"--force 12 v09 FRESH internal create-md 1 --initial-current-uuid 0", 10, "value must not be zero"},
		{"--force 12 v09 FRESH internal create-md 1 --initial-current-uuid", 20, "requires an argument"},
		{"--force 12 v09 FRESH internal create-md 1 --initialize-bitmap ones", 10, "invalid initialize-bitmap-mode"},
		{"--force 12 v09 FRESH 1 create-md 1", 10, "Device too small"},
		{"--force 12 v09 CRASHED internal dump-md", 0, "please apply-al first"},
		{"--force 12 v09 FRESH internal restore-md /nonexistent", 20, "open of '/nonexistent' failed."},
	} {
		line := strings.NewReplacer("NONE", none, "FRESH", fresh, "CRASHED", crashed).Replace(c.args)
		r := urbdmeta(t, "", strings.Fields(line)...)
		if r.code != c.code || !strings.Contains(r.stderr, c.stderr) {
			t.Errorf("urbdmeta %s: exit %d, want %d\n%s", c.args, r.code, c.code, r.stderr)
		}
	}
}

// TestMinorInUse: nothing is changed behind the daemon's back.
func TestMinorInUse(t *testing.T) {
	name, run := sparse(t, 4*mib), t.TempDir()
	if err := os.MkdirAll(filepath.Join(run, "minors"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(run, "minors", "12"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	tool := func(args ...string) result {
		var out, errs strings.Builder
		e := testEnv(t, "", &out, &errs, append([]string{"--force"}, args...))
		e.runDir = run
		return result{e.main(), out.String(), errs.String()}
	}
	if r := tool("12", "v09", name, "internal", "create-md", "1"); r.code != 20 || !strings.Contains(r.stderr, "Device '12' is configured!") {
		t.Errorf("create-md: %+v", r)
	}
	must(t, tool("13", "v09", name, "internal", "create-md", "1"))
	if r := tool("12", "v09", name, "internal", "dump-md"); r.code != 0 || !strings.Contains(r.stdout, "# Output might be stale, since minor 12 is attached") {
		t.Errorf("dump-md: %+v", r)
	}
}

// TestQuestions: on a terminal only "yes" goes on; without one nothing is waited
// for.
func TestQuestions(t *testing.T) {
	name := sparse(t, 4*mib)
	must(t, urbdmeta(t, "", "--force", "12", "v09", name, "internal", "create-md", "1"))
	ask := func(answer string, tty bool) (bool, string) {
		var errs strings.Builder
		c := &call{env: &env{stdin: strings.NewReader(answer), stderr: &errs, tty: tty}}
		return c.confirmed("Really?"), errs.String()
	}
	for answer, want := range map[string]bool{"yes\n": true, "y\n": false, "no\n": false, "": false, "yes": true} {
		if got, text := ask(answer, true); got != want || !strings.Contains(text, "[need to type 'yes' to confirm] ") {
			t.Errorf("answer %q: %v, %q", answer, got, text)
		}
	}
	if got, text := ask("yes\n", false); got || !strings.Contains(text, "stdin not a TTY") {
		t.Errorf("without a terminal: %v, %q", got, text)
	}
}

func TestUncleanDump(t *testing.T) {
	name := sparse(t, 4*mib)
	must(t, urbdmeta(t, "", "--force", "12", "v09", name, "internal", "create-md", "1"))
	on(t, name, md.Internal, func(f *mdfile.File) {
		f.Super.Flags &^= md.ALClean
		if err := f.Store(); err != nil {
			t.Fatal(err)
		}
	})
	dump := must(t, urbdmeta(t, "", "--force", "12", "v09", name, "internal", "dump-md")).stdout
	r := urbdmeta(t, dump, "--force", "12", "v09", name, "internal", "verify-dump")
	if r.code != 10 || !strings.Contains(r.stderr, "unknown token: This_is_an_unclean_meta_data_dump") {
		t.Errorf("a dump of unclean meta data was accepted: %+v", r)
	}
}

// TestFileSystemsSurvive: create-md does not cut off what it recognises.
func TestFileSystemsSurvive(t *testing.T) {
	put := func(name string, at int64, b ...byte) {
		f, err := os.OpenFile(name, os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := f.WriteAt(b, at); err != nil {
			t.Fatal(err)
		}
	}
	create := func(name string, more ...string) result {
		return urbdmeta(t, "", append([]string{"--force", "12", "v09", name, "internal", "create-md", "1"}, more...)...)
	}
	ext := sparse(t, 4*mib)
	put(ext, 1024+56, 0x53, 0xef)
	put(ext, 1024+5, 4)  // 1024 blocks
	put(ext, 1024+24, 2) // of 4 KiB
	r := create(ext)
	if r.code != 40 || !strings.Contains(r.stdout, "4096 kB data area apparently used\n        4056 kB left usable") ||
		!strings.Contains(r.stdout, "Found ext2 filesystem") {
		t.Errorf("a file system that fills the device: %+v", r)
	}
	put(ext, 1024+5, 3) // 768 blocks
	must(t, create(ext))

	pv := sparse(t, 4*mib)
	put(pv, 512, []byte("LABELONE")...)
	if r := create(pv); r.code != 40 || !strings.Contains(r.stdout, "Found LVM2 physical volume signature") {
		t.Errorf("a physical volume: %+v", r)
	}
	must(t, create(pv, "--ignore-sanity-checks"))

	dump := must(t, urbdmeta(t, "", "--force", "12", "v09", pv, "internal", "dump-md")).stdout
	for _, index := range []string{"flex-external", "0"} { // no room is left beside data on a device for meta data
		big := sparse(t, 128*mib)
		put(big, 0, []byte("XFSB\x00\x00\x10\x00\x00\x00\x00\x00\x00\x00\x04\x00")...)
		for _, command := range []string{"create-md", "restore-md"} {
			args := []string{"--force", "12", "v09", big, index, command}
			if command == "create-md" {
				args = append(args, "1")
			}
			if r := urbdmeta(t, dump, args...); r.code != 40 || !strings.Contains(r.stdout, "Found xfs filesystem") {
				t.Errorf("%s over a file system, %s: %+v", command, index, r)
			}
		}
	}

	data := sparse(t, 4*mib)
	put(data, 70*kib, 1)
	if r := must(t, create(data)); !strings.Contains(r.stdout, "Found some data") {
		t.Errorf("data at the start: %+v", r)
	}
	if r := urbdmeta(t, "", "--force", "12", "v09", data, "flex-external", "create-md", "1", "--dry-run"); r.code != 0 {
		t.Errorf("dry run: %+v", r)
	}
	if r := urbdmeta(t, "", "--force", "12", "v09", data, "flex-external", "repair-md"); r.code != 255 {
		t.Error("the dry run wrote something")
	}
}

func TestPresets(t *testing.T) {
	name := sparse(t, 4*mib)
	must(t, urbdmeta(t, "", "--force", "12", "v09", name, "internal", "create-md", "2", "--effective-size=2M",
		"--initial-current-uuid", "1122334455667788", "--uptodate", "--peers-outdated", "--diskful-peers=1,2"))
	on(t, name, md.Internal, func(f *mdfile.File) {
		sb := f.Super
		if sb.EffectiveSize != 4096 || sb.CurrentUUID != 0x1122334455667788 || sb.Flags != md.ALClean|md.Consistent|md.WasUpToDate ||
			sb.Peers[1].Flags != md.PeerOutdated|md.PeerDeviceSeen || sb.Peers[3].Flags != md.PeerOutdated {
			t.Errorf("%+v", sb)
		}
	})
	must(t, urbdmeta(t, "", "--force", "12", "v09", name, "internal", "create-md", "2", "--consistent", "--rotate-uuids"))
	on(t, name, md.Internal, func(f *mdfile.File) {
		sb := f.Super
		if sb.CurrentUUID <= md.JustCreated || sb.History[0] <= md.JustCreated || sb.Peers[9].BitmapUUID != sb.History[0] || sb.History[0] == sb.CurrentUUID {
			t.Errorf("current %x, history %x, bitmap %x", sb.CurrentUUID, sb.History[0], sb.Peers[9].BitmapUUID)
		}
	})
}

const moved = "Internal drbd meta data successfully moved.\nOld meta data region zeroed.\n"

// TestCheckResizeWithoutMinor: a device without a minor is noted in the folder that is
// named, and is not taken for another one.
func TestCheckResizeWithoutMinor(t *testing.T) {
	name, other, lib := sparse(t, 64*mib), sparse(t, 64*mib), "--var-lib-drbd="+t.TempDir()
	tool := func(name string, args ...string) result {
		return urbdmeta(t, "", append([]string{"--force", lib, "-", "v09", name, "internal"}, args...)...)
	}
	for _, n := range []string{other, name} {
		must(t, tool(n, "create-md", "2"))
		if err := os.Truncate(n, 65*mib); err != nil {
			t.Fatal(err)
		}
	}
	if r := tool(other, "check-resize"); r.code != exitFailed {
		t.Errorf("found by the note of another device: %+v", r)
	}
	if r := must(t, tool(name, "check-resize")); r.stdout != moved {
		t.Errorf("%q", r.stdout)
	}
}

// TestCheckResize: the note of the last run finds meta data that are no longer
// at the end.
func TestCheckResize(t *testing.T) {
	name, lib := sparse(t, 64*mib), "--var-lib-drbd="+t.TempDir()
	tool := func(args ...string) result {
		return urbdmeta(t, "", append([]string{"--force", lib, "12", "v09", name, "internal"}, args...)...)
	}
	must(t, tool("create-md", "2"))
	must(t, tool("write-dev-uuid", "1122334455667788"))
	if r := must(t, tool("check-resize")); r.stdout != "" {
		t.Errorf("nothing to do: %q", r.stdout)
	}
	if err := os.Truncate(name, 700*mib+512); err != nil {
		t.Fatal(err)
	}
	if r := tool("repair-md"); r.code != 255 {
		t.Errorf("found at the end of the grown device: %+v", r)
	}
	if r := urbdmeta(t, "", "--force", lib, "13", "v09", name, "internal", "check-resize"); r.code != 1 || !strings.Contains(r.stderr, "no suitable meta data found :(") {
		t.Errorf("without a note: %+v", r)
	}
	if r := must(t, tool("check-resize")); r.stdout != moved {
		t.Errorf("%q", r.stdout)
	}
	if r := must(t, tool("read-dev-uuid")); r.stdout != "1122334455667788\n" {
		t.Errorf("%q", r.stdout)
	}
}

// TestGrown: what needs the meta data finds them after the device has grown, and
// whoever changes them, apply-al before an attach first of all, moves them.
func TestGrown(t *testing.T) {
	name, lib := sparse(t, 64*mib), "--var-lib-drbd="+t.TempDir()
	tool := func(args ...string) result {
		return urbdmeta(t, "", append([]string{"--force", lib, "12", "v09", name, "internal"}, args...)...)
	}
	must(t, tool("create-md", "1", "--initial-current-uuid", "1122334455667788"))
	if err := os.Truncate(name, 100*mib); err != nil {
		t.Fatal(err)
	}
	const gi = "1122334455667788:0000000000000000:"
	if r := must(t, tool("get-gi", "--node-id=1")); !strings.HasPrefix(r.stdout, gi) {
		t.Errorf("get-gi: %+v", r)
	}
	if r := must(t, tool("dump-md")); !strings.Contains(r.stdout, "# The device has grown to 104857600 bytes: from where it ended when it had 67108864\n") {
		t.Errorf("dump-md: %s", r.stdout)
	}
	if r := tool("repair-md"); r.code != exitNoMD {
		t.Errorf("a command that only reads has moved them: %+v", r)
	}
	if r := must(t, tool("apply-al")); r.stdout != moved {
		t.Errorf("apply-al: %+v", r)
	}
	must(t, tool("repair-md"))
	if r := must(t, tool("get-gi", "--node-id=1")); !strings.HasPrefix(r.stdout, gi) {
		t.Errorf("moved: %+v", r)
	}

	if err := os.Truncate(name, 80*mib); err != nil {
		t.Fatal(err)
	}
	const both = "has 83886080 bytes. It had 104857600 when"
	for _, command := range []string{"apply-al", "check-resize", "dump-md"} {
		if r := tool(command); r.code != exitNoMD || !strings.Contains(r.stderr, both) {
			t.Errorf("%s of a device that lost its end: %+v", command, r)
		}
	}
	r := urbdmeta(t, "", lib, "--force", "12", "v09", name, "internal", "create-md", "1")
	if r.code != 0 || !strings.Contains(r.stderr, both) || !strings.Contains(r.stderr, "Do you want to give up what was cut off?") {
		t.Errorf("create-md of a device that lost its end: %+v", r)
	}
}

// TestGrownAndUsed: a file system that was made on the whole device since keeps
// its end.
func TestGrownAndUsed(t *testing.T) {
	name, lib := sparse(t, 64*mib), "--var-lib-drbd="+t.TempDir()
	must(t, urbdmeta(t, "", "--force", lib, "12", "v09", name, "internal", "create-md", "1"))
	if err := os.Truncate(name, 100*mib); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte("XFSB\x00\x00\x10\x00\x00\x00\x00\x00\x00\x00\x64\x00"), 0); err != nil {
		t.Fatal(err)
	}
	r := urbdmeta(t, "", "--force", lib, "12", "v09", name, "internal", "apply-al")
	if r.code != exitFailed || !strings.Contains(r.stderr, "xfs filesystem of 104857600 bytes") {
		t.Errorf("%+v", r)
	}
}

// TestDumpSuperblock: what tests of DRBD and LINSTOR read from the JSON.
func TestDumpSuperblock(t *testing.T) {
	name := sparse(t, 64*mib)
	tool := func(args ...string) result {
		return urbdmeta(t, "", append([]string{"--force", "12", "v09", name, "internal"}, args...)...)
	}
	if r := tool("dump-superblock"); r.code != 3 || !strings.Contains(r.stdout, `"valid": "NO_VALID_MD_FOUND"`) {
		t.Errorf("of nothing: %+v", r)
	}
	must(t, tool("create-md", "1"))
	var got struct {
		CurrentUUID string `json:"current_uuid"`
		Flags       string
		BMOffset    int `json:"bm_offset"`
		Peers       []struct {
			BitmapIndex int `json:"bitmap_index"`
		}
		History []string `json:"history_uuids"`
		Meta    struct {
			DumpOffset int `json:"dump_offset"`
			Valid      string
		} `json:"#meta"`
	}
	if err := json.Unmarshal([]byte(must(t, tool("dump-superblock", "--output-format=json")).stdout), &got); err != nil {
		t.Fatal(err)
	}
	if got.CurrentUUID != "0x0000000000000004" || got.Flags != "0x00000080" || got.BMOffset != -72 || len(got.Peers) != 32 ||
		got.Peers[31].BitmapIndex != -1 || len(got.History) != 32 || got.Meta.DumpOffset != 67104768 || got.Meta.Valid != "VALID_MD_FOUND" {
		t.Errorf("%+v", got)
	}
	if r, as := must(t, tool("hexdump-superblock")), must(t, tool("dump-superblock", "-ohex")); r.stdout != as.stdout || !strings.HasPrefix(r.stdout, "00000000  ") {
		t.Errorf("%s", r.stdout)
	}
	if r := must(t, tool("dump-superblock", "-obinary")); len(r.stdout) != md.BlockSize {
		t.Errorf("%d bytes", len(r.stdout))
	}
	must(t, urbdmeta(t, "", "--force", "12", "v08", name, "internal", "create-md"))
	r := must(t, urbdmeta(t, "", "--force", "12", "v08", name, "internal", "dump-superblock"))
	if !json.Valid([]byte(r.stdout)) || !strings.Contains(r.stdout, `"magic": "0x8374026B"`) {
		t.Errorf("version 8: %s", r.stdout)
	}
}

// TestCreateShowsProgress where a large bitmap is written and somebody looks: on a
// terminal, not in a pipe.
func TestCreateShowsProgress(t *testing.T) {
	args := []string{"--force", "12", "v09", sparse(t, 1<<40), "internal", "create-md", "1"}
	person, program := terminaltest.New(t)
	shown := terminaltest.Read(person, "initializing bitmap: 16 of 32 MiB", func() {})
	e := testEnv(t, "", io.Discard, program, args)
	code := e.main()
	fmt.Fprint(program, terminaltest.End)
	if text := <-shown; code != 0 || !strings.Contains(text, "initializing bitmap: 16 of 32 MiB") {
		t.Errorf("exit code %d, %q", code, text)
	}
	var pipe bytes.Buffer
	e.stderr = &pipe
	if code := e.main(); code != 0 || strings.Contains(pipe.String(), " of 32 MiB") {
		t.Errorf("exit code %d, %q", code, pipe.String())
	}
}
