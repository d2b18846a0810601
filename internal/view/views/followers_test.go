package views

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/urbd/urbd/replication/engine/grains"
)

const testBlocks = 40

// The model notes for each block at which view it was written last.
func TestChangesAreExactOrUnknown(t *testing.T) {
	path := filepath.Join(t.TempDir(), "changes")
	rapid.Check(t, func(t *rapid.T) {
		var fs Followers
		var recent *grains.Set
		var writtenAfter [testBlocks]int
		views, lostAt, stored := 0, 0, map[string]int{}
		names := []string{"a", "b", "c", "d"}[:rapid.IntRange(1, mostFollowers+1).Draw(t, "followers")]
		t.Repeat(map[string]func(*rapid.T){
			"write": func(t *rapid.T) {
				i := rapid.Int64Range(0, testBlocks-1).Draw(t, "block")
				writtenAfter[i] = views
				if recent != nil {
					recent.Add(i*4096, 4096)
				}
			},
			"lose track": func(*rapid.T) { recent, lostAt = nil, views },
			"upgrade": func(t *rapid.T) {
				if recent != nil {
					h := HandoverKey{Disk: 7, Size: recent.Size()}
					err := fs.WriteHandover(path, h, recent)
					if err == nil {
						fs, recent, err = inherit(path, h)
					}
					if err != nil {
						t.Fatal(err)
					}
				}
			},
			"view": func(t *rapid.T) {
				name, ended := rapid.SampledFrom(names).Draw(t, "name"), recent
				views, recent = views+1, grains.New(testBlocks*4096)
				since := stored[name]
				changes := fs.Advance(ended, name, fmt.Sprint(since), fmt.Sprint(views))
				if mayKnow := since > lostAt; changes != nil && !mayKnow || changes == nil && mayKnow && len(names) <= mostFollowers {
					t.Fatalf("view %d since %d, after a loss at %d: known: %v", views, since, lostAt, changes != nil)
				}
				for i, after := range writtenAfter {
					if changes != nil && changes.Has(int64(i)*4096) != (after >= since) {
						t.Fatalf("block %d was written after view %d, and the changes since %d say otherwise", i, after, since)
					}
				}
				if rapid.Bool().Draw(t, "is stored") {
					stored[name] = views
				}
			},
		})
	})
}

func inherit(path string, h HandoverKey) (Followers, *grains.Set, error) {
	b, err := Claim(path)
	if err != nil {
		return Followers{}, nil, err
	}
	defer b.Close()
	return b.Load(h)
}

func TestSuspectHandoverIsRefused(t *testing.T) {
	path, good := filepath.Join(t.TempDir(), "changes"), HandoverKey{Disk: 7, Size: 1 << 30, At: time.Hour}
	for name, spoil := range map[string]func(*HandoverKey) error{
		"another disk": func(h *HandoverKey) error { h.Disk++; return nil },
		"another size": func(h *HandoverKey) error { h.Size /= 2; return nil },
		"too old":      func(h *HandoverKey) error { h.At += time.Minute; return nil },
		"cut short":    func(*HandoverKey) error { return os.Truncate(path, 9000) },
		"a changed bit": func(*HandoverKey) error {
			file, err := os.ReadFile(path)
			file[9000] ^= 1
			return errors.Join(err, os.WriteFile(path, file, 0o600))
		},
		"used before": func(h *HandoverKey) error { _, _, err := inherit(path, *h); return err },
	} {
		now := good
		if err := new(Followers).WriteHandover(path, good, grains.New(good.Size)); err != nil {
			t.Fatal(err)
		}
		if err := spoil(&now); err != nil {
			t.Fatal(err)
		}
		if _, recent, err := inherit(path, now); err == nil || recent != nil {
			t.Errorf("%s: it was inherited", name)
		}
	}
}
