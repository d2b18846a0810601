// Package series runs many command lines in one process of a tool, because starting a process takes longer than most
// commands.
//
//	Start(path) ──"path --series"──► Serve, in the tool
//	Tool.Run    ──a command line──►  what the tool does with it
//	            ◄──code and output──
//
// The two processes exchange gob over the tool's standard input and output, so the names of the fields of line and End
// are part of the protocol. The tool ends when its input does.
package series

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"time"
)

// word is the only argument of a tool that is to run a series.
const word = "--series"

// hello is the first output of a tool that can run a series.
const hello = "urbd-series-1\n"

// line is a command line without the program's name.
type line struct {
	Args []string
	Env  []string // Variables that are added to the environment of the process, as NAME=VALUE.
}

// End is the result of a command line.
type End struct {
	Code     int
	Out, Err []byte // standard output and error
}

// Serve returns at once unless the process was started for a series. Otherwise it calls do for each command line, and
// then ends the process. do returns an exit code.
func Serve(do func(args []string, out, err io.Writer) int) {
	if len(os.Args) != 2 || os.Args[1] != word {
		return
	}
	if err := serve(os.Stdin, os.Stdout, do); err != nil {
		fmt.Fprintf(os.Stderr, "%s %s: %v\n", os.Args[0], word, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func serve(in io.Reader, out io.Writer, do func(args []string, out, err io.Writer) int) error {
	if _, err := io.WriteString(out, hello); err != nil {
		return err
	}
	lines, ends := gob.NewDecoder(in), gob.NewEncoder(out)
	for {
		var l line
		if err := lines.Decode(&l); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		var stdout, stderr bytes.Buffer
		restore := setEnv(l.Env)
		code := do(l.Args, &stdout, &stderr)
		restore()
		if err := ends.Encode(End{code, stdout.Bytes(), stderr.Bytes()}); err != nil {
			return err
		}
	}
}

// setEnv changes the environment until restore.
func setEnv(env []string) (restore func()) {
	var undo []func()
	for _, e := range env {
		name, value, _ := strings.Cut(e, "=")
		if old, had := os.LookupEnv(name); had {
			undo = append(undo, func() { os.Setenv(name, old) })
		} else {
			undo = append(undo, func() { os.Unsetenv(name) })
		}
		os.Setenv(name, value)
	}
	return func() {
		for _, f := range undo {
			f()
		}
	}
}

// Tool is a process that runs a series.
type Tool struct {
	cmd  *exec.Cmd
	in   io.WriteCloser
	ends *gob.Decoder
	to   *gob.Encoder
}

// timeout is how long a tool may take to send its hello, and to end.
const timeout = 10 * time.Second

// ErrOther says that the program at a path cannot run a series.
var ErrOther = errors.New("the program does one command line only")

// Start starts the program at path. What the program prints outside of a command, as in a crash, goes to stderr.
func Start(path string, stderr io.Writer) (*Tool, error) {
	t := &Tool{cmd: exec.Command(path, word)}
	own := &gate{to: stderr}
	t.cmd.Stderr = own
	in, err := t.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := t.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := t.cmd.Start(); err != nil {
		return nil, err
	}
	t.in, t.to, t.ends = in, gob.NewEncoder(in), gob.NewDecoder(out)
	late := time.AfterFunc(timeout, func() { _ = t.cmd.Process.Kill() })
	said := make([]byte, len(hello))
	_, err = io.ReadFull(out, said)
	if !late.Stop() || err != nil || string(said) != hello {
		_ = t.Close()
		return nil, ErrOther
	}
	own.open.Store(true)
	return t, nil
}

// gate discards output until it is opened. That hides the usage error of a program which does not know --series.
type gate struct {
	open atomic.Bool
	to   io.Writer
}

func (g *gate) Write(b []byte) (int, error) {
	if !g.open.Load() {
		return len(b), nil
	}
	return g.to.Write(b)
}

// Run has the tool run a command line. An error comes from ctx or from the process, and the tool has ended then.
func (t *Tool) Run(ctx context.Context, args, env []string) (End, error) {
	stop := context.AfterFunc(ctx, func() { _ = t.cmd.Process.Kill() })
	defer stop()
	var e End
	err := t.to.Encode(line{args, env})
	if err == nil {
		err = t.ends.Decode(&e)
	}
	if err == nil && !stop() {
		err = ctx.Err() // The answer came too late, and the tool is being killed.
	}
	if err == nil {
		return e, nil
	}
	if ended := t.Close(); ended != nil {
		err = ended // The way in which the process has ended says more.
	}
	return e, err
}

// Close ends the process, and returns the error of its end.
func (t *Tool) Close() error {
	_ = t.in.Close() // This fails if the process has ended.
	late := time.AfterFunc(timeout, func() { _ = t.cmd.Process.Kill() })
	defer late.Stop()
	return t.cmd.Wait()
}
