package vm

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// script is what stage2.sh sources: the part of the guest that depends on c.
func (c *Config) script() string {
	var b strings.Builder
	if len(c.Disks) > 0 {
		b.WriteString("modprobe virtio_blk\n")
	}
	fmt.Fprintf(&b, "[ -d %[1]s ] || { mkdir -p %[1]s && $box mount --bind %[2]s %[1]s; }\n", Quote(c.Dir), Checkout)
	for i, dir := range c.Shares {
		fmt.Fprintf(&b, "mkdir -p %[1]s\nmount -t 9p -o trans=virtio,version=9p2000.L,msize=524288,cache=none share%[2]d %[1]s\n", Quote(dir), i)
	}
	surroundings := c.surroundings()
	b.WriteString(surroundings)
	b.WriteString("echo begun >/result/.begun\n")
	if c.Shell {
		fmt.Fprintf(&b, "%s\n$box setsid -c bash -l </dev/ttyS1 >/dev/ttyS1 2>&1\nstatus=$?\n", windowSize())
		return b.String()
	}
	if len(c.Init) > 0 {
		fmt.Fprintf(&b, "cat >%s <<'END OF COMMAND'\n#!/bin/sh\n%s%s </dev/null >/result/%s 2>&1\n%s\nEND OF COMMAND\nchmod 755 %[1]s\nexec %[6]s\n",
			Command, surroundings, words(c.Args), Output, lastAct, words(c.Init))
		return b.String()
	}
	fmt.Fprintf(&b, "pump stdout\npump stderr\n%s </dev/null >/run/guest/stdout 2>/run/guest/stderr\nstatus=$?\n", words(c.Args))
	return b.String()
}

// fewSwitches spares a guest with one CPU a third of its work. Go's monitor thread wakes every
// 20 µs in each program that is busy, and an emulated switch to it takes many times that. Guests
// with more CPUs are there for races, and stay as they are.
const fewSwitches = `if [ "$(nproc)" = 1 ]; then
	echo NO_WAKEUP_PREEMPTION >/sys/kernel/debug/sched/features
	echo 12000000 >/sys/kernel/debug/sched/base_slice_ns
	echo 2000000 >/proc/self/timerslack_ns
fi
`

// Command is the program by which what Config.Init names runs the guest's command. The guest ends
// with it. Output is where its output is in the result directory.
const (
	Command = "/run/guest/command"
	Output  = "output"
)

// lastAct is how Command ends the guest, as stage2.sh does.
const lastAct = `status=$?
dmesg >/result/dmesg
echo "$status" >/result/.status
printf '\1' | dd of=/dev/port bs=1 seek=244 conv=notrunc`

// words are arguments as a shell reads them.
func words(args []string) string {
	quoted := make([]string, len(args))
	for i, a := range args {
		quoted[i] = Quote(a)
	}
	return strings.Join(quoted, " ")
}

// surroundings are the scheduling, the variables and the folder of the command.
func (c *Config) surroundings() string {
	var b strings.Builder
	if c.FewSwitches {
		b.WriteString(fewSwitches)
	}
	for _, kv := range c.environ() {
		name, value, _ := strings.Cut(kv, "=")
		fmt.Fprintf(&b, "export %s=%s\n", name, Quote(value))
	}
	fmt.Fprintf(&b, "cd %s 2>/dev/null || cd /\n", Quote(c.Dir))
	return b.String()
}

// Checkout is the path at which a guest always finds the working directory of its command, whatever the path is on the
// host and whatever the guest mounts over it.
const Checkout = "/checkout"

// Inside returns the path by which a guest that is started here finds a file: below the
// working directory a plain one, without spaces of ours.
func Inside(path string) string {
	wd, err := os.Getwd()
	if err != nil {
		return path
	}
	rel, err := filepath.Rel(wd, path)
	if err != nil || !filepath.IsLocal(rel) {
		return path
	}
	return filepath.Join(Checkout, rel)
}

// environ is what the command gets beside the PATH of stage2.sh.
func (c *Config) environ() []string {
	env := []string{"HOME=/root", "USER=root", "LANG=C.UTF-8", "URBD_GUEST=1", "LD_LIBRARY_PATH=" + standIns}
	if t := os.Getenv("TERM"); c.Shell && t != "" {
		env = append(env, "TERM="+t)
	}
	for _, kv := range os.Environ() {
		if strings.HasPrefix(kv, "URBD_") || strings.HasPrefix(kv, "RAPID_") {
			env = append(env, kv)
		}
	}
	return append(env, c.Env...)
}

// windowSize tells the guest's serial terminal how large ours is.
func windowSize() string {
	ws, err := unix.IoctlGetWinsize(0, unix.TIOCGWINSZ)
	if err != nil || ws.Row == 0 {
		return ":"
	}
	return fmt.Sprintf("stty rows %d cols %d </dev/ttyS1", ws.Row, ws.Col)
}

// Quote makes s one word of a POSIX shell.
func Quote(s string) string {
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
