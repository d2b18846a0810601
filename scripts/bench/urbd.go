package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
)

// urbdPair is two resources of one daemon.
type urbdPair struct {
	pairConfig
	dir    string // of the programs
	daemon *exec.Cmd
	events *exec.Cmd

	mu    sync.Mutex
	state map[string]string // of the first node's connection and peer device, by key
}

// newURBDPair brings both nodes up, UpToDate, the first one Primary. Its disks have
// to hold the same data.
func newURBDPair(ctx context.Context, o options, c pairConfig) (*urbdPair, error) {
	c.path, c.res, c.port, c.minor, c.ids = "/tmp/urbd", "urbd", 7711, 21, true
	if o.plain {
		c.net = "tls no; "
	}
	p := &urbdPair{dir: o.play, state: map[string]string{}, pairConfig: c}
	if err := p.write("C"); err != nil {
		return nil, err
	}
	if err := p.startDaemon(ctx); err != nil {
		return nil, err
	}
	err := p.up(ctx, o.checksums())
	if err != nil {
		err = errors.Join(err, p.close())
	}
	return p, err
}

// checksums returns the flag of create-md.
func (o options) checksums() string {
	if o.plain {
		return "--no-checksums"
	}
	return "--checksums"
}

func (p *urbdPair) up(ctx context.Context, checksums string) error {
	if err := errors.Join(p.adm(ctx, "create-md", "--force", checksums), p.adm(ctx, "up")); err != nil {
		return err
	}
	if err := p.follow(); err != nil {
		return err
	}
	if err := await(ctx, "connection of urbd", func() bool { return p.is("replication", "Established") }); err != nil {
		return err
	}
	if err := try(ctx, filepath.Join(p.dir, "urbdadm"), "--config-file", p.file(0), "new-current-uuid", "--clear-bitmap", p.resource(0)+"/0"); err != nil {
		return err
	}
	if err := await(ctx, "UpToDate on both nodes of urbd", p.synced); err != nil {
		return err
	}
	return p.first(ctx, "primary")
}

// startDaemon returns when the daemon answers.
func (p *urbdPair) startDaemon(ctx context.Context) error {
	log, err := os.Create(filepath.Join(logDir, "urbd.log"))
	if err != nil {
		return err
	}
	defer log.Close()
	p.daemon = exec.Command(filepath.Join(p.dir, "urbd"), "--log-format", "console")
	p.daemon.Stdout, p.daemon.Stderr = log, log
	p.daemon.Env = append(os.Environ(), "GOTRACEBACK=all")
	if err := p.daemon.Start(); err != nil {
		return err
	}
	return await(ctx, "the daemon", func() bool {
		return exec.CommandContext(ctx, filepath.Join(p.dir, "urbdsetup"), "status").Run() == nil
	})
}

// adm runs urbdadm for both nodes.
func (p *urbdPair) adm(ctx context.Context, args ...string) error {
	return p.each(ctx, filepath.Join(p.dir, "urbdadm"), "--config-file", args...)
}

// first runs urbdadm for the first node.
func (p *urbdPair) first(ctx context.Context, args ...string) error {
	return p.on(ctx, 0, filepath.Join(p.dir, "urbdadm"), "--config-file", args...)
}

// follow keeps state as events tell it.
func (p *urbdPair) follow() error {
	p.events = exec.Command(filepath.Join(p.dir, "urbdsetup"), "events2", "urbd-a")
	out, err := p.events.StdoutPipe()
	if err != nil {
		return err
	}
	if err := p.events.Start(); err != nil {
		return err
	}
	go p.listen(out)
	return nil
}

func (p *urbdPair) listen(out io.Reader) {
	for lines := bufio.NewScanner(out); lines.Scan(); {
		words := strings.Fields(lines.Text())
		if len(words) < 2 || words[1] != "connection" && words[1] != "peer-device" {
			continue
		}
		p.mu.Lock()
		for _, w := range words[2:] {
			if key, value, ok := strings.Cut(w, ":"); ok {
				p.state[key] = value
			}
		}
		p.mu.Unlock()
	}
}

func (p *urbdPair) is(key, value string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state[key] == value
}

func (p *urbdPair) name() string   { return "urbd" }
func (p *urbdPair) device() string { return fmt.Sprintf("/dev/ublkb%d", p.minor) }

func (p *urbdPair) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTime)
	defer cancel()
	err := p.adm(ctx, "down")
	if p.events != nil {
		_ = p.events.Process.Kill()
		_ = p.events.Wait() // it was killed
	}
	return errors.Join(err, p.stopDaemon())
}

func (p *urbdPair) stopDaemon() error {
	return errors.Join(p.daemon.Process.Signal(syscall.SIGTERM), p.daemon.Wait())
}

func (p *urbdPair) protocol(ctx context.Context, protocol string) error {
	return errors.Join(p.write(protocol), p.adm(ctx, "adjust"))
}

func (p *urbdPair) invalidate(ctx context.Context) error { return p.first(ctx, "invalidate-remote") }
func (p *urbdPair) disconnect(ctx context.Context) error { return p.first(ctx, "disconnect") }
func (p *urbdPair) connect(ctx context.Context) error    { return p.first(ctx, "connect") }

func (p *urbdPair) alone() bool { return p.is("connection", "StandAlone") }
func (p *urbdPair) synced() bool {
	return p.is("replication", "Established") && p.is("peer-disk", "UpToDate")
}
