package rows

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/interop/pair"
)

// ioLimit is when I/O counts as hanging (scaled).
const ioLimit = 15 * time.Second

// job is I/O that may hang.
type job struct {
	what string
	done chan error
}

func (j job) wait(limit time.Duration) error {
	select {
	case err := <-j.done:
		j.done <- err
		return nil
	case <-time.After(lab.Scale(limit)):
		return fmt.Errorf("%s hangs", j.what)
	}
}

// start does I/O in a goroutine of its own.
func (r *run) start(what string, do func() error) job {
	j := job{what, make(chan error, 1)}
	go func() { j.done <- do() }()
	return j
}

// finish waits for j and says how it ended.
func (r *run) finish(j job) string {
	if j.wait(ioLimit) != nil {
		r.jobs = append(r.jobs, j)
		return "hangs"
	}
	return outcome(<-j.done)
}

// outcome is an I/O error as it is compared: its number.
func outcome(err error) string {
	if err == nil {
		return "ok"
	}
	return pair.ErrorName(err)
}

// pattern is what step writes at from: different in every sector, the same on every
// pair.
func (r *run) pattern(from uint64, b []byte) {
	for i := 0; i+8 <= len(b); i += 8 {
		x := (from + uint64(i)) ^ r.seed ^ uint64(r.step)<<48
		x ^= x >> 30
		x *= 0xbf58476d1ce4e5b9
		x ^= x >> 27
		x *= 0x94d049bb133111eb
		x ^= x >> 31
		for k := range 8 {
			b[i+k] = byte(x >> (8 * k))
		}
	}
}

func (r *run) writing(n *pair.Node, args []string) (job, error) {
	s, err := parseSpan(args)
	if err != nil {
		return job{}, err
	}
	r.touched = append(r.touched, s)
	b := pair.Aligned(int(s.Length))
	r.pattern(s.From, b)
	return r.start("write on "+n.Label, func() error { return n.Write(s.From, b) }), nil
}

// write OFFSET LENGTH
func (r *run) write(n *pair.Node, args []string) (string, error) {
	j, err := r.writing(n, args)
	if err != nil {
		return "", err
	}
	return r.finish(j), nil
}

// writeBehind is write in the background, until "joined".
func (r *run) writeBehind(n *pair.Node, args []string) (string, error) {
	j, err := r.writing(n, args)
	if err == nil {
		r.jobs = append(r.jobs, j)
	}
	return "", err
}

func (r *run) joined(_ []string) (string, error) {
	var said []string
	jobs := r.jobs
	r.jobs = nil
	for _, j := range jobs {
		said = append(said, r.finish(j))
	}
	return strings.Join(said, " "), nil
}

// read OFFSET LENGTH says what was read.
func (r *run) read(n *pair.Node, args []string) (string, error) {
	s, err := parseSpan(args)
	if err != nil {
		return "", err
	}
	sum := ""
	said := r.finish(r.start("read on "+n.Label, func() (err error) {
		sum, err = n.Read(s)
		return err
	}))
	if said == "ok" {
		said = sum
	}
	return said, nil
}

func (r *run) ranged(n *pair.Node, what string, args []string, do func(span) error) (string, error) {
	s, err := parseSpan(args)
	if err != nil {
		return "", err
	}
	r.touched = append(r.touched, s)
	return r.finish(r.start(what+" on "+n.Label, func() error { return do(s) })), nil
}

func (r *run) discard(n *pair.Node, args []string) (string, error) {
	return r.ranged(n, "discard", args, n.Discard)
}

func (r *run) zero(n *pair.Node, args []string) (string, error) {
	return r.ranged(n, "zero", args, n.Zero)
}

func (r *run) flush(n *pair.Node, _ []string) (string, error) {
	return r.finish(r.start("flush on "+n.Label, n.Flush)), nil
}

// poke OFFSET LENGTH
func (r *run) poke(n *pair.Node, args []string) (string, error) {
	s, err := parseSpan(args)
	if err != nil {
		return "", err
	}
	r.touched = append(r.touched, s)
	b := pair.Aligned(int(s.Length))
	r.pattern(s.From, b)
	return "", n.Poke(s.From, b)
}

func parseSpan(args []string) (s span, err error) {
	if len(args) < 2 {
		return s, fmt.Errorf("want OFFSET LENGTH")
	}
	if s.From, err = parseBytes(args[0]); err == nil {
		s.Length, err = parseBytes(args[1])
	}
	return s, err
}

// parseBytes reads 512, 4K, 1M.
func parseBytes(word string) (uint64, error) {
	shift := 0
	if i := strings.IndexByte("KMG", word[len(word)-1]); i >= 0 {
		shift, word = 10*(i+1), word[:len(word)-1]
	}
	n, err := strconv.ParseUint(word, 10, 40)
	return n << shift, err
}
