// Package series has one process of a command-line tool do what would take a process for
// each command line: to start one takes longer than most of them.
//
//	Start(path) ──"path --series"──► Serve, in the tool
//	Tool.Run    ──a command line──►  what the tool does with it
//	            ◄──code and output──
//
// The two talk in gob over the tool's standard input and output. It ends with its input.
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

// word is the only argument of a tool that is to serve.
const word = "--series"

// hello is the first that comes from a tool that does.
const hello = "urbd-series-1\n"

// line is a command line without the program's name.
type line struct {
	Args []string
	Env  []string // besides that of the process: NAME=VALUE
}

// End is what became of a command line.
type End struct {
	Code     int
	Out, Err []byte // standard output and error
}

// Serve does command lines until there are no more and ends the process, if it was
// started for that. do returns an exit code.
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

// Tool is a process that serves.
type Tool struct {
	cmd  *exec.Cmd
	in   io.WriteCloser
	ends *gob.Decoder
	to   *gob.Encoder
}

// patience is how long a tool may take to say hello, and to end.
const patience = 10 * time.Second

// ErrOther says that the program at a path does not serve.
var ErrOther = errors.New("the program does one command line only")

// Start runs the program at path. What it says by itself, as in a crash, goes to stderr.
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
	late := time.AfterFunc(patience, func() { _ = t.cmd.Process.Kill() })
	said := make([]byte, len(hello))
	_, err = io.ReadFull(out, said)
	if !late.Stop() || err != nil || string(said) != hello {
		_ = t.Close()
		return nil, ErrOther
	}
	own.open.Store(true)
	return t, nil
}

// gate lets nothing through before it is open: a program that does not know the word says
// so.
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

// Run has the tool do a command line. After an error, which is that of ctx or of the
// process, it has ended.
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
		err = ended // it says more
	}
	return e, err
}

// Close ends the process, and returns how it did.
func (t *Tool) Close() error {
	_ = t.in.Close() // fails if it ended
	late := time.AfterFunc(patience, func() { _ = t.cmd.Process.Kill() })
	defer late.Stop()
	return t.cmd.Wait()
}
