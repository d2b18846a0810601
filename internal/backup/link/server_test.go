package link

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/release"
)

func frame(k kind, payload []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{byte(k)}, uint32(len(payload))), payload...)
}

func calls(all ...call) (frames []byte) {
	for _, c := range all {
		c.Level = cmp.Or(c.Level, release.Current)
		frames = append(frames, frame(kindCall, must(json.Marshal(c)))...)
	}
	return frames
}

func request(change func(*model.Request)) call {
	q := &model.Request{Resource: "r0", Time: time.Unix(1e9, 0), Volumes: []model.Volume{{Size: 4 << 20}}}
	change(q)
	return call{Method: "Begin", Request: q}
}

func blocks(first, count int64) []byte {
	b := &block.Batch{Runs: []block.Run{{First: first, Count: count}}, Data: bytes.Repeat([]byte{7}, int(count)*block.Size)}
	b.Hash()
	return frame(kindBlocks, new(packer).pack(b))
}

var (
	opened = calls(call{Method: "NewWriter", Folder: []byte("r0")}, call{Method: "Verify"})
	begun  = slices.Concat(opened, calls(request(func(*model.Request) {}), call{Method: "BeginVolume"}))
	ending = calls(call{Method: "Commit"}, call{Method: "ReadBackAndPrune"})
)

// serveAll has a server read some input, with folders only in base.
func serveAll(t testing.TB, base string, input []byte) error {
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/in", input, 0o600); err != nil {
		t.Fatal(err)
	}
	in, out := must(os.Open(dir+"/in")), must(os.Create(dir+"/out"))
	defer in.Close()
	defer out.Close()
	return Serve(in, out, base, Timeout)
}

func TestInputPastTheLimitsIsRefused(t *testing.T) {
	oneBlock := appendRuns(nil, block.Hash{}, []block.Run{{Count: 1}})
	var bomb bytes.Buffer
	stream := must(zstd.NewWriter(&bomb, zstd.WithWindowSize(1<<20), zstd.WithEncoderLevel(zstd.SpeedFastest))) // A stream does not say how long it is.
	for range 256 {
		stream.Write(make([]byte, 1<<20))
	}
	stream.Close()
	packed := func(length int) []byte { return stream.EncodeAll(make([]byte, length), slices.Clone(oneBlock)) }
	begin := func(change func(*model.Request)) []byte { return slices.Concat(opened, calls(request(change))) }
	for name, c := range map[string]struct {
		input []byte
		said  string
	}{
		"a long frame":         {[]byte{byte(kindCall), 0xff, 0xff, 0xff, 0xff}, "longer than the limit"},
		"a long call":          {frame(kindCall, make([]byte, maxCall+1)), "longer than the limit"},
		"half a frame":         {opened[:9], "unexpected EOF"},
		"no JSON":              {frame(kindCall, []byte("[")), "not understood"},
		"blocks first":         {blocks(0, 1), "out of place"},
		"a second folder":      {slices.Concat(opened, opened), "out of place"},
		"a sender of 0.5":      {frame(kindCall, []byte(`{"method":"List"}`)), "the backup's sender runs urbd 0.5 or older"},
		"a later sender":       {calls(call{Level: release.Newest + 1, Method: "List"}), "upgrade this machine"},
		"a long path":          {calls(call{Method: "NewWriter", Folder: make([]byte, MaxPath+1)}), "cannot have"},
		"no volume":            {slices.Concat(opened, blocks(0, 1)), "out of order"},
		"an early commit":      {slices.Concat(begin(func(*model.Request) {}), ending), "out of order"},
		"a volume too many":    {slices.Concat(begun, calls(call{Method: "BeginVolume"})), "out of order"},
		"many volumes":         {begin(func(q *model.Request) { q.Volumes = make([]model.Volume, 65) }), "from 1 to 64"},
		"one volume twice":     {begin(func(q *model.Request) { q.Volumes = slices.Repeat(q.Volumes, 2) }), "out of order"},
		"a negative volume":    {begin(func(q *model.Request) { q.Volumes[0].Number = -1 }), "out of order"},
		"a huge volume":        {begin(func(q *model.Request) { q.Volumes[0].Size = 1 << 62 }), "up to 1 PiB"},
		"a long name":          {begin(func(q *model.Request) { q.Node = strings.Repeat("a", 256) }), "more than 255"},
		"an escape":            {begin(func(q *model.Request) { q.Resource = "\x1b[2J" }), "control characters"},
		"many states":          {begin(func(q *model.Request) { q.Retention = &model.Retention{Last: 300, Daily: 300} }), "at most 400"},
		"behind the end":       {slices.Concat(begun, blocks(1023, 2)), "do not lie between"},
		"backwards":            {slices.Concat(begun, blocks(5, 2), blocks(6, 1)), "do not lie between"},
		"many blocks":          {slices.Concat(begun, blocks(0, 257)), "limit of 256"},
		"a long comparison":    {slices.Concat(begun, frame(kindCompare, appendRuns(nil, block.Hash{}, []block.Run{{Count: 1 << 37}}))), "limit of 256"},
		"a bomb":               {slices.Concat(begun, frame(kindBlocks, slices.Concat(oneBlock, bomb.Bytes()))), "cannot be unpacked"},
		"a bomb with its size": {slices.Concat(begun, frame(kindBlocks, packed(64<<20))), "cannot be unpacked"},
		"few data":             {slices.Concat(begun, frame(kindBlocks, packed(100))), "in place of"},
		"other data":           {slices.Concat(begun, frame(kindBlocks, packed(block.Size))), "changed on their way"},
	} {
		base := t.TempDir()
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := serveAll(t, base, c.input)
		runtime.ReadMemStats(&after)
		if taken := after.TotalAlloc - before.TotalAlloc; err == nil || !strings.Contains(err.Error(), c.said) || taken > 16<<20 {
			t.Errorf("%s: the server has taken %d MiB and said: %v", name, taken>>20, err)
		}
		if err := serveAll(t, base, slices.Concat(begun, blocks(0, 256), ending)); err != nil {
			t.Errorf("after %s: %v", name, err)
		}
	}
}

func TestNothingIsWrittenOutside(t *testing.T) {
	top := t.TempDir()
	base, outside := top+"/base", top+"/outside"
	err := errors.Join(os.Mkdir(base, 0o700), os.Mkdir(outside, 0o700), os.Symlink(outside, base+"/link"), os.Symlink("../outside", base+"/relative"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{outside, "../outside", base + "/../outside", base + "2", "link", "relative/r0", "a/../../outside"} {
		if serveAll(t, base, calls(call{Method: "NewWriter", Folder: []byte(path)})) == nil {
			t.Errorf("the folder %s is taken", path)
		}
	}
	// The names in a request are only stored as text.
	names := request(func(q *model.Request) {
		q.Resource, q.Node, q.Mark, q.Volumes[0].Layer = "../../outside/a", "../../outside/b", "../../outside/c", "../../../outside/d"
	})
	whole := slices.Concat(opened, calls(names, call{Method: "BeginVolume"}), blocks(0, 1), ending)
	if err := serveAll(t, base, whole); err != nil {
		t.Error(err)
	}
	dir := t.TempDir()
	err = errors.Join(serveAll(t, dir, opened), os.Remove(dir+"/r0/layers"), os.Symlink(outside, dir+"/r0/layers"))
	if err != nil || serveAll(t, dir, whole) == nil {
		t.Errorf("a link in the place of layers is followed (%v)", err)
	}
	if left, _ := filepath.Glob(top + "/[^b]*/*"); len(left) > 0 {
		t.Errorf("these files are outside: %v", left)
	}
}

func pipe(t *testing.T) (r, w *os.File) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close(); w.Close() })
	return r, w
}

func TestVanishedSenderLosesTheFolder(t *testing.T) {
	compare := frame(kindCompare, appendRuns(nil, block.Hash{}, []block.Run{{Count: 256}}))
	for name, last := range map[string][]byte{
		"between two frames":         nil,
		"within a frame":             blocks(9, 1)[:20],
		"before it has read answers": bytes.Repeat(compare, 100),
	} {
		base := t.TempDir()
		serverIn, clientOut := pipe(t)
		_, serverOut := pipe(t)
		clientOut.Write(slices.Concat(begun, blocks(0, 3), last))
		if err := Serve(serverIn, serverOut, base, 100*time.Millisecond); !errors.Is(err, ErrSilent) {
			t.Errorf("%s: the server ends with %v", name, err)
		}
		if err := serveAll(t, base, slices.Concat(begun, ending)); err != nil {
			t.Errorf("%s: the next sender gets %v", name, err)
		}
	}
}

// The heartbeats of a sender that hangs do not keep the folder for it.
func TestOnlyProgressKeepsTheFolder(t *testing.T) {
	base := t.TempDir()
	s := &server{base: base}
	must(s.open(t.Context(), call{Method: "NewWriter", Folder: []byte("r0")}))
	defer s.close()
	if err := errors.Join(s.noteSteps([]byte{1}), os.Remove(must(filepath.Glob(base + "/r0/sender-*"))[0])); err != nil {
		t.Fatal(err)
	}
	for s.writer.Alive() == nil { // From then on, each try to renew the lease shows as an error.
		time.Sleep(10 * time.Millisecond)
	}
	if same, next := s.noteSteps([]byte{1}), s.noteSteps([]byte{2}); same != nil || next == nil {
		t.Errorf("without a step: %v; with one: %v", same, next)
	}
}

func TestVanishedServerIsGivenUp(t *testing.T) {
	_, clientOut := pipe(t)
	clientIn, serverOut := pipe(t)
	fmt.Fprintf(serverOut, "Welcome\n%s%d\n%s", levelStart, release.Current, greeting)
	c := NewClient(context.Background(), clientIn, clientOut, 100*time.Millisecond, func(bool) error { return nil })
	defer c.Close()
	if err := c.OpenWriter("r0", ""); !errors.Is(err, ErrSilent) {
		t.Errorf("the client gets %v", err)
	}
}

// A receiver of 0.5 tells no level, and would carry out a call that has reached it.
func TestRefusedServerGetsNoCall(t *testing.T) {
	serverIn, clientOut := pipe(t)
	clientIn, serverOut := pipe(t)
	io.WriteString(serverOut, greeting)
	c := NewClient(t.Context(), clientIn, clientOut, Timeout, func(bool) error { return nil })
	defer c.Close()
	if err := c.OpenWriter("r0", ""); !release.IsRefusal(err) {
		t.Errorf("the client gets %v", err)
	}
	if sent := must(io.ReadAll(serverIn)); bytes.Contains(sent, []byte("NewWriter")) {
		t.Errorf("the server gets %q", sent)
	}
}

// A sender that gives way, or waits for an answer of its user, has not vanished.
func TestIdleSidesGiveSignsOfLife(t *testing.T) {
	const timeout = time.Minute
	theirIn, clientOut := pipe(t)
	clientIn, _ := pipe(t)
	c := NewClient(t.Context(), clientIn, clientOut, timeout, func(bool) error { return nil })
	context.AfterFunc(t.Context(), func() { c.Close() })

	serverIn, ourOut := pipe(t)
	ourIn, serverOut := pipe(t)
	ended := make(chan error)
	go func() { ended <- Serve(serverIn, serverOut, "", timeout) }()
	fromServer := bufio.NewReader(ourIn)
	if told, err := awaitGreeting(fromServer); err != nil || told != release.Current {
		t.Fatal(told, err)
	}
	for _, in := range []*bufio.Reader{bufio.NewReader(theirIn), fromServer} {
		if k, _, err := (&frameReader{in: in, limit: maxPayload}).next(); k != kindHeartbeat {
			t.Errorf("an idle side sends kind %d (%v)", k, err)
		}
	}
	ourOut.Close()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

func FuzzServe(f *testing.F) {
	f.Add(slices.Concat(begun, blocks(3, 2), frame(kindCompare, appendRuns(nil, block.Hash{}, []block.Run{{Count: 9}})), ending))
	f.Add(calls(call{Method: "NewReader", Folder: []byte("r0")}, call{Method: "Read"}))
	f.Fuzz(func(t *testing.T, input []byte) {
		top := t.TempDir()
		if err := os.Mkdir(top+"/base", 0o700); err != nil {
			t.Fatal(err)
		}
		_ = serveAll(t, top+"/base", input) // Most input is refused.
		if left, _ := filepath.Glob(top + "/*"); len(left) != 1 {
			t.Errorf("the server has made %v", left)
		}
	})
}
