package main

import (
	"bytes"
	"context"
	"debug/elf"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	samplesSuffix = ".samples" // what the guest leaves: thread and address per line
	kallsyms      = "kallsyms"
)

// profiled runs do while perf samples the whole machine, and stores the samples as NAME.samples. Under -accel icount
// they are proportional to instructions.
func profiled(ctx context.Context, name string, do func() error) error {
	const data, control, ack = "/tmp/perf.data", "/tmp/perf.control", "/tmp/perf.ack"
	os.Remove(control)
	os.Remove(ack)
	if err := errors.Join(unix.Mkfifo(control, 0o600), unix.Mkfifo(ack, 0o600)); err != nil {
		return err
	}
	c := exec.CommandContext(ctx, "perf", "record", "-q", "-a", "-D", "-1", "--control", "fifo:"+control+","+ack,
		"-e", "cpu-clock", "-F", "10000", "-o", data)
	if err := c.Start(); err != nil {
		return err
	}
	err := order(control, ack, "enable\n") // it takes a second to start
	if err == nil {
		err = do()
	}
	err = errors.Join(err, c.Process.Signal(syscall.SIGINT))
	_ = c.Wait() // it ends by the signal
	if err != nil {
		return err
	}
	// Names of functions are found outside: looking for them here takes minutes.
	script := fmt.Sprintf("perf script -i %s -F comm,ip >%s/%s%s && cat /proc/kallsyms >%s/%s",
		data, logDir, name, samplesSuffix, logDir, kallsyms)
	return try(ctx, "sh", "-c", script)
}

// order sends perf a control command, and waits for its acknowledgement.
func order(control, ack, what string) error {
	to, err := os.OpenFile(control, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer to.Close()
	from, err := os.OpenFile(ack, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer from.Close()
	if _, err := to.WriteString(what); err != nil {
		return err
	}
	_, err = from.Read(make([]byte, 16))
	return err
}

// symbols are functions by address.
type symbols []symbol

type symbol struct {
	at   uint64
	name string
}

func (s symbols) find(at uint64) string {
	i, ok := slices.BinarySearchFunc(s, symbol{at: at}, bySymbol)
	if !ok {
		i--
	}
	if i < 0 {
		return "?"
	}
	return s[i].name
}

func kernelSymbols(path string) (s symbols, err error) {
	text, err := os.ReadFile(path)
	for line := range bytes.Lines(text) {
		f := bytes.Fields(line)
		if len(f) < 3 || !strings.Contains("tTwW", string(f[1])) {
			continue
		}
		at, err := strconv.ParseUint(string(f[0]), 16, 64)
		if err != nil {
			return nil, err
		}
		s = append(s, symbol{at, string(f[2])})
	}
	slices.SortStableFunc(s, bySymbol)
	return s, err
}

func programSymbols(path string) (s symbols, err error) {
	f, err := elf.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	all, err := f.Symbols()
	for _, x := range all {
		if elf.ST_TYPE(x.Info) == elf.STT_FUNC {
			s = append(s, symbol{x.Value, x.Name})
		}
	}
	slices.SortStableFunc(s, bySymbol)
	return s, err
}

func bySymbol(a, b symbol) int {
	switch {
	case a.at < b.at:
		return -1
	case a.at > b.at:
		return 1
	}
	return 0
}

// reportProfiles makes NAME.profile.txt in out of all samples in work: shares of the
// machine's time by program and function.
func reportProfiles(work, out string) error {
	names, err := filepath.Glob(filepath.Join(work, "*"+samplesSuffix))
	if err != nil || len(names) == 0 {
		return err
	}
	kernel, err := kernelSymbols(filepath.Join(work, kallsyms))
	if err != nil {
		return err
	}
	daemon, err := programSymbols(filepath.Join(work, "urbd"))
	if err != nil {
		return err
	}
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		to := filepath.Join(out, strings.TrimSuffix(filepath.Base(name), samplesSuffix)+".profile.txt")
		if err := os.WriteFile(to, []byte(shares(text, kernel, daemon)), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// shares counts samples by program and by function.
func shares(samples []byte, kernel, daemon symbols) string {
	programs, functions, all := map[string]int{}, map[string]int{}, 0
	for line := range strings.Lines(string(samples)) {
		f := strings.Fields(line)
		if len(f) < 2 {
			continue
		}
		at, err := strconv.ParseUint(f[len(f)-1], 16, 64)
		comm := strings.Join(f[:len(f)-1], " ")
		if err != nil || strings.HasPrefix(comm, "perf") {
			continue
		}
		where, what := "kernel", "?"
		switch {
		case at >= 1<<63:
			what = kernel.find(at)
		case comm == "urbd":
			where, what = "user", daemon.find(at)
		default:
			where = "user"
		}
		all++
		programs[comm+" "+where]++
		functions[comm+" "+where+" "+what]++
	}
	return table(programs, all) + "\n" + table(functions, all)
}

// table prints what has at least a thousandth of all, largest first.
func table(counts map[string]int, all int) string {
	var names []string
	for name := range counts {
		names = append(names, name)
	}
	slices.SortFunc(names, func(a, b string) int {
		if d := counts[b] - counts[a]; d != 0 {
			return d
		}
		return strings.Compare(a, b)
	})
	var b strings.Builder
	for _, name := range names {
		if counts[name]*1000 >= all {
			fmt.Fprintf(&b, "%6.2f %%  %s\n", 100*float64(counts[name])/float64(all), name)
		}
	}
	return b.String()
}
