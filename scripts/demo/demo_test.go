package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// write makes a file of size bytes below dir.
func write(t *testing.T, dir, name string, size int) {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(strings.Repeat(name[:1], size)), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestTree(t *testing.T) {
	root, real, list := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), treeFile)
	write(t, root, "a/one", 5<<20)
	write(t, root, "a/deep/empty", 0)
	write(t, real, "two", 3000)
	write(t, real, "zero", 1) // behind what is enough
	if err := os.Symlink(real, filepath.Join(root, "b")); err != nil {
		t.Fatal(err)
	}
	if _, err := chooseTree(root, 6<<20); err == nil {
		t.Error("a tree that is too small was taken")
	}
	chosen, err := chooseTree(root, 5<<20+3000)
	if err != nil {
		t.Fatal(err)
	}
	if got := chosen.String(); got != "3 files, 5 MB" || chosen.bytes() != 5<<20+3000 {
		t.Errorf("chose %s: %+v", got, chosen.Files)
	}
	if err := chosen.save(list); err != nil {
		t.Fatal(err)
	}
	tree, err := loadTree(list)
	if err != nil {
		t.Fatal(err)
	}
	target := t.TempDir()
	if err := tree.copyTo(target); err != nil {
		t.Fatal(err)
	}
	if err := tree.compare(target); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		what, want string
		damage     func()
		repair     func()
	}{
		{"another byte", "b/two differs", func() { write(t, target, "b/two", 3000) }, func() { cp(t, real, target, "two", "b/two") }},
		{"a short file", "b/two differs", func() { os.Truncate(target+"/b/two", 2999) }, func() { cp(t, real, target, "two", "b/two") }},
		{"one more", "not in the tree", func() { write(t, target, "c/three", 1) }, func() { os.RemoveAll(target + "/c") }},
		{"one less", "no such file", func() { os.Remove(target + "/a/deep/empty") }, func() {}},
	} {
		tc.damage()
		if err := tree.compare(target); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v", tc.what, err)
		}
		tc.repair()
	}
}

func cp(t *testing.T, from, to, a, b string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(from, a))
	if err == nil {
		err = os.WriteFile(filepath.Join(to, b), text, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestStatus(t *testing.T) {
	text, err := os.ReadFile("../../cmd/urbdsetup/testdata/status.json")
	if err != nil {
		t.Fatal(err)
	}
	one, _, _ := strings.Cut(string(text), "\n,\n")
	s, err := parseStatus(strings.TrimSuffix(strings.TrimSpace(one), "]") + "]")
	if err != nil {
		t.Fatal(err)
	}
	want := "Secondary, disk UpToDate; peer Connected, Primary, disk Inconsistent, replication SyncSource, out of sync 2500 KiB"
	if s.String() != want || s.dev().Minor != 1000 || s.dev().Size != 4000 || s.bothUpToDate() {
		t.Errorf("read %v %+v", s, s)
	}
	for _, bad := range []string{"", "[]", "{}", `[{"devices":[]}]`} {
		if _, err := parseStatus(bad); err == nil {
			t.Errorf("%q was taken for a status", bad)
		}
	}
}

func TestEvents(t *testing.T) {
	states := parseEvents(`exists resource name:demo role:Secondary
exists peer-device name:demo peer-node-id:1 conn-name:beta volume:0 replication:Established peer-disk:Inconsistent received:0 sent:0 out-of-sync:4000 pending:0 unacked:0
change resource name:demo role:Primary
change peer-device name:demo peer-node-id:1 conn-name:beta volume:0 replication:SyncSource done:0.00 sent:0 out-of-sync:4000
change peer-device name:demo peer-node-id:1 conn-name:beta volume:0 done:37.50 out-of-sync:2500 dbdt1:1.40 eta:9
change peer-device name:demo peer-node-id:1 conn-name:beta volume:0 replication:Established peer-disk:UpToDate out-of-sync:0
change peer-device name:demo peer-node-id:1 conn-name:beta volume:0 replication:Of`)
	if len(states) != 4 {
		t.Fatalf("%d states: %+v", len(states), states)
	}
	want := syncState{Replication: "SyncSource", Disk: "Inconsistent", OutOfSync: 2500, Done: 37.5, Rate: 1.4, ETA: "9"}
	if states[2] != want {
		t.Errorf("after the third line: %+v", states[2])
	}
	if got := bar(&states[2], 4000); got != "[###############.........................]  37.5 % of 3 MiB, 1 MiB/s, 9 s left" {
		t.Errorf("bar %q", got)
	}
	if !states[3].finished() || states[2].finished() {
		t.Errorf("finished: %v", states)
	}
}

func TestPauses(t *testing.T) {
	log := "0.50 2000\n3.00 4000\n3.25 6000\n3.3"
	if at, n := lastSync(log); at != 3.25 || n != 6000 {
		t.Errorf("last sync of %d bytes after %g s", n, at)
	}
	if got := longestPause(log); got != 2.5 {
		t.Errorf("longest pause %g s", got)
	}
	if at, n := lastSync(""); at != 0 || n != 0 {
		t.Errorf("nothing yet: %g, %d", at, n)
	}
}

// A play that fails gives the first reason, shows the nodes, and leaves its lab to the supervisor. After a play that
// succeeds, the cleanup goes to its end even if a step of it fails.
func TestStage(t *testing.T) {
	for _, fails := range []bool{true, false} {
		var order []string
		s := &stage{name: "ext4", began: time.Now()}
		s.diagnose = func() {
			order = append(order, "diagnosis")
			s.Fatalf("no status")
		}
		err := s.run(func() {
			s.Cleanup(func() { order = append(order, "first") })
			s.Cleanup(func() { panic("second") })
			s.act("something")
			if fails {
				s.Fatalf("no disk: %d", 7)
			}
			order = append(order, "end")
		})
		wantError, wantOrder := "ext4: panic: second", "end first"
		if fails {
			wantError, wantOrder = "ext4: no disk: 7", "diagnosis"
		}
		if err == nil || firstLines(err.Error(), 1) != wantError || strings.Join(order, " ") != wantOrder {
			t.Errorf("got %v after %v, want %s after %s", err, order, wantError, wantOrder)
		}
	}
	if err := (&stage{}).run(func() {}); err != nil {
		t.Error(err)
	}
}
