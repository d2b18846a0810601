package votes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/stored/storedtest"
)

func storedVote(t *testing.T, varLib string, votes ...string) string {
	t.Helper()
	file := File(varLib, "r0", 2, 0)
	for _, vote := range votes {
		if err := Store(t.Context(), file, []byte(vote)); err != nil {
			t.Fatal(err)
		}
	}
	return file
}

func expect(t *testing.T, file, want string) {
	t.Helper()
	if got, err := Load(file); string(got) != want || err != nil {
		t.Errorf("%s has the vote %q and the error %v, want %q", file, got, err, want)
	}
}

func TestLastVoteIsLoaded(t *testing.T) {
	expect(t, storedVote(t, t.TempDir()), "")
	expect(t, storedVote(t, t.TempDir(), "a long first vote", "the second"), "the second")
}

// No change of a byte and no cut lets a file pass for a vote, and the next vote replaces such a file.
func TestDamageIsNamed(t *testing.T) {
	file := storedVote(t, t.TempDir(), "a vote")
	good, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for i := range good {
		flipped := bytes.Clone(good)
		flipped[i] ^= 0x10
		want := "is damaged"
		if i == 8 || i == 9 {
			want = "has format version"
		}
		if vote, err := decodeVote(flipped); vote != nil || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("with byte %d changed the vote is %q and the error %v, want %q", i, vote, err, want)
		}
		if vote, err := decodeVote(good[:i]); vote != nil || err == nil || !strings.Contains(err.Error(), "is torn") {
			t.Errorf("cut at byte %d the vote is %q and the error %v", i, vote, err)
		}
	}
	if err := os.WriteFile(file, append(good, good...), 0o644); err != nil {
		t.Fatal(err)
	}
	if vote, err := Load(file); vote != nil || err == nil || !strings.Contains(err.Error(), file) {
		t.Errorf("a file of two sectors has the vote %q and the error %v", vote, err)
	}
	if err := Store(t.Context(), file, []byte("anew")); err != nil {
		t.Fatal(err)
	}
	expect(t, file, "anew")
}

func TestDamagedFiles(t *testing.T) {
	file := storedVote(t, t.TempDir(), "a vote")
	if err := StoreHighWater(t.Context(), GenerationFile(file), []byte("generation")); err != nil {
		t.Fatal(err)
	}
	if err := StoreHighWater(t.Context(), HighWaterFile(file), []byte("seen")); err != nil {
		t.Fatal(err)
	}
	storedtest.ForeignFiles(t, file, func() ([]byte, error) { return Load(file) })
	storedtest.ForeignFiles(t, HighWaterFile(file), func() ([]byte, error) { return LoadHighWater(HighWaterFile(file)) })
	for _, path := range []string{file, HighWaterFile(file)} {
		storedtest.Damage(t, path, func() (any, error) { return nil, errors.Join(Check(file)...) })
	}
	for _, put := range []func(string, uint32) error{unix.Mkfifo, unix.Mkdir} {
		if err := errors.Join(os.Remove(file), put(file, 0o700), put(file+".new", 0o700), Probe(t.Context(), file), put(file+".new", 0o700),
			Store(t.Context(), file, []byte("anew"))); err != nil {
			t.Fatal(err)
		}
		expect(t, file, "anew")
	}
}

// blocksRead returns how many blocks this process has read from storage.
func blocksRead(t *testing.T) int64 {
	var usage unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &usage); err != nil {
		t.Fatal(err)
	}
	return usage.Inblock
}

// After a failed write, the page cache has a vote that the disk lacks. So Load has to read the disk.
func TestVoteIsNotLoadedFromThePageCache(t *testing.T) {
	file := storedVote(t, t.TempDir(), "a vote")
	var fs unix.Statfs_t
	if err := unix.Statfs(file, &fs); err != nil {
		t.Fatal(err)
	}
	if fs.Type != unix.EXT4_SUPER_MAGIC && fs.Type != unix.XFS_SUPER_MAGIC {
		t.Skip("the temporary folder is not on ext4 or XFS, so its reads may not reach a disk")
	}
	expect(t, file, "a vote")
	before := blocksRead(t)
	expect(t, file, "a vote")
	if blocksRead(t) == before {
		t.Error("Load has read nothing from the disk")
	}
}

// stalling is a context whose Err calls a function first. It holds up a Store just before the write.
type stalling struct {
	context.Context
	stall func()
}

func (s stalling) Err() error {
	s.stall()
	return s.Context.Err()
}

// hasWaiter reports whether the kernel shows somebody who waits for the lock of a vote.
func hasWaiter(t *testing.T, file string) bool {
	var dir unix.Stat_t
	locks, err := os.ReadFile("/proc/locks")
	if err := errors.Join(err, unix.Stat(filepath.Dir(file), &dir)); err != nil {
		t.Fatal(err)
	}
	return regexp.MustCompile(fmt.Sprintf(`-> FLOCK .*:%d `, dir.Ino)).Match(locks)
}

func TestLoadWaitsForAStoreThatHangs(t *testing.T) {
	for _, earlier := range [][]string{nil, {"the old vote"}} {
		file := storedVote(t, t.TempDir(), earlier...)
		loaded := make(chan bool, 1)
		beginsLoad := func() {
			go func() {
				expect(t, file, "the late vote")
				loaded <- true
			}()
			for len(loaded) == 0 && !hasWaiter(t, file) {
			}
		}
		if err := Store(stalling{t.Context(), beginsLoad}, file, []byte("the late vote")); err != nil {
			t.Fatal(err)
		}
		<-loaded
	}
}

func TestNothingIsStoredAfterTheEnd(t *testing.T) {
	file := storedVote(t, t.TempDir(), "the successor's vote")
	ctx, end := context.WithCancel(t.Context())
	if err := Store(stalling{ctx, end}, file, []byte("the late vote")); !errors.Is(err, context.Canceled) {
		t.Errorf("Store returned %v, want %v", err, context.Canceled)
	}
	expect(t, file, "the successor's vote")
}

// The stated length leaves the annex out, as in the files of 0.4.
func TestAnnexLiesBeyondTheStatedLength(t *testing.T) {
	for _, length := range []int{193, 195} {
		vote := strings.Repeat("v", length) + "sixteen of annex"
		file := storedVote(t, t.TempDir(), vote)
		expect(t, file, vote)
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if stated := int(b[10])<<8 | int(b[11]); stated != length {
			t.Errorf("a vote of %d bytes and its annex have the stated length %d", length, stated)
		}
	}
}

func TestProbeLeavesTheVote(t *testing.T) {
	for _, want := range [][]string{nil, {"a vote"}} {
		file := storedVote(t, t.TempDir(), want...)
		if err := Probe(t.Context(), file); err != nil {
			t.Fatal(err)
		}
		expect(t, file, strings.Join(want, ""))
		if left, _ := os.ReadDir(filepath.Dir(file)); len(left) != len(want) {
			t.Errorf("the folder has %v", left)
		}
	}
}
