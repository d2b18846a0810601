package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"
)

// kernelPair is two resources of the kernel's module.
type kernelPair struct{ pairConfig }

const setup84 = "/usr/lib/drbd/drbdsetup-84"

// newKernelPair brings both nodes up, UpToDate, the first one Primary. Its disks have
// to hold the same data.
func newKernelPair(ctx context.Context, c pairConfig) (*kernelPair, error) {
	c.path, c.res, c.port, c.minor = "/tmp/drbd", "drbd", 7701, 1
	p := &kernelPair{c}
	if err := p.write("C"); err != nil {
		return nil, err
	}
	if err := try(ctx, "modprobe", "drbd", "usermode_helper=disabled"); err != nil {
		return nil, err
	}
	if err := errors.Join(p.adm(ctx, "create-md", "--force"), p.adm(ctx, "up")); err != nil {
		return nil, err
	}
	if err := await(ctx, "connection of drbd", p.connected); err != nil {
		return nil, err
	}
	if err := try(ctx, setup84, "new-current-uuid", "--clear-bitmap", fmt.Sprint(p.minor)); err != nil {
		return nil, err
	}
	if err := await(ctx, "UpToDate on both nodes of drbd", p.synced); err != nil {
		return nil, err
	}
	return p, try(ctx, setup84, "primary", fmt.Sprint(p.minor))
}

func (p *kernelPair) adm(ctx context.Context, args ...string) error {
	return p.each(ctx, "drbdadm", "-c", args...)
}

func (p *kernelPair) name() string   { return "drbd" }
func (p *kernelPair) device() string { return fmt.Sprintf("/dev/drbd%d", p.minor) }

func (p *kernelPair) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTime)
	defer cancel()
	return errors.Join(p.adm(ctx, "down"), try(ctx, "rmmod", "drbd"))
}

func (p *kernelPair) protocol(ctx context.Context, protocol string) error {
	if err := p.write(protocol); err != nil {
		return err
	}
	for i := range 2 {
		local, remote := fmt.Sprintf("ipv4:127.0.0.1:%d", p.port+i), fmt.Sprintf("ipv4:127.0.0.1:%d", p.port+1-i)
		if err := try(ctx, setup84, "net-options", local, remote, "--protocol="+protocol); err != nil {
			return err
		}
	}
	return nil
}

func (p *kernelPair) invalidate(ctx context.Context) error {
	return try(ctx, setup84, "invalidate-remote", fmt.Sprint(p.minor))
}

func (p *kernelPair) disconnect(ctx context.Context) error {
	return p.on(ctx, 0, "drbdadm", "-c", "disconnect")
}

func (p *kernelPair) connect(ctx context.Context) error {
	return p.on(ctx, 0, "drbdadm", "-c", "connect")
}

// line is what /proc/drbd says of the first node.
func (p *kernelPair) line() string {
	text, _ := os.ReadFile("/proc/drbd")
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(strings.TrimSpace(line), fmt.Sprintf("%d: cs:", p.minor)) {
			return line
		}
	}
	return ""
}

func (p *kernelPair) connected() bool { return strings.Contains(p.line(), "cs:Connected") }
func (p *kernelPair) alone() bool     { return strings.Contains(p.line(), "cs:StandAlone") }
func (p *kernelPair) synced() bool {
	return p.connected() && strings.Contains(p.line(), "ds:UpToDate/UpToDate")
}

// pollEvery is the pause between two polls of await.
const pollEvery = 2 * time.Millisecond

// await polls a condition until it holds, for at most a minute.
func await(ctx context.Context, what string, is func() bool) error {
	for end := time.Now().Add(time.Minute); !is(); time.Sleep(pollEvery) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if time.Now().After(end) {
			return fmt.Errorf("%s: not within a minute", what)
		}
	}
	return nil
}
