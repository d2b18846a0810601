package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/urbd/urbd/ublk"
	"github.com/urbd/urbd/ublk/uapi"
	"github.com/urbd/urbd/ublk/ublktest"
)

// subject is what is measured.
type subject interface {
	name() string
	device() string // where fio works
	close() error
}

// pair is a subject of two connected nodes; the first one is Primary.
type pair interface {
	subject
	// protocol makes it the pair's.
	protocol(ctx context.Context, p string) error
	// invalidate begins a full resync from the first to the second node.
	invalidate(ctx context.Context) error
	disconnect(ctx context.Context) error
	connect(ctx context.Context) error
	// state is what the first node sees: connected, and both disks UpToDate.
	synced() bool
	alone() bool
}

// raw is a disk as it is.
type raw struct{ dev string }

func (r raw) name() string   { return "raw" }
func (r raw) device() string { return r.dev }
func (r raw) close() error   { return nil }

// plain is a ublk device without replication.
type plain struct {
	what string
	ctl  *ublk.Controller
	s    *ublktest.Server
}

// These settings are common to all ublk devices without replication.
var (
	plainDevice = ublk.AddOptions{ID: ublk.AnyID, Queues: 1, Depth: 128, MaxIOBytes: 128 << 10, Flags: uapi.FUserRecovery | uapi.FUserRecoveryReissue}
	plainLimits = ublk.Limits{LogicalBlock: 512, PhysicalBlock: 4096}
)

// closeTime is the timeout for closing a subject.
const closeTime = 20 * time.Second

func newPlain(ctx context.Context, what string, target ublktest.Target, mb int) (*plain, error) {
	p := &plain{what: what}
	var err error
	if p.ctl, err = ublk.NewController(); err != nil {
		return nil, err
	}
	p.s, err = ublktest.Start(ctx, p.ctl, ublktest.Options{Add: plainDevice, Limits: plainLimits, Sectors: uint64(mb) << 11, Target: target})
	if err != nil {
		return nil, errors.Join(err, p.ctl.Close())
	}
	return p, nil
}

func (p *plain) name() string   { return p.what }
func (p *plain) device() string { return p.s.Path() }

func (p *plain) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTime)
	defer cancel()
	return errors.Join(p.s.Stop(ctx), p.ctl.Close())
}

// try runs a command; what it printed is part of its error.
func try(ctx context.Context, args ...string) error {
	c := exec.CommandContext(ctx, args[0], args[1:]...)
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return nil
}

// pairConfig is what is configured of both pairs: two resources on this host, each the
// other's peer.
type pairConfig struct {
	path  string // of the configuration files, without the resource's name
	res   string // resources are called res-a and res-b
	port  int    // of the first
	minor int    // of the first
	disks []string
	ids   bool   // say node-ids
	net   string // more of the net section
	disk  string // more of the disk section
	mask  string // cpu-mask, "": none
}

func (p *pairConfig) resource(i int) string { return fmt.Sprintf("%s-%c", p.res, 'a'+i) }

// file is the configuration of resource i: the tools want an address once per file.
func (p *pairConfig) file(i int) string { return fmt.Sprintf("%s-%c.conf", p.path, 'a'+i) }

// write writes both files.
func (p *pairConfig) write(protocol string) error {
	return errors.Join(
		os.WriteFile(p.file(0), []byte(p.text(0, protocol)), 0o644),
		os.WriteFile(p.file(1), []byte(p.text(1, protocol)), 0o644))
}

func (p *pairConfig) text(i int, protocol string) string {
	host, _ := os.Hostname()
	options := ""
	if p.mask != "" {
		options = "\toptions { cpu-mask " + p.mask + "; }\n"
	}
	return fmt.Sprintf("global { usage-count no; }\nresource %s {\n%s\tnet { protocol %s; %s}\n\tdisk { c-max-rate 4G; %s}\n%s%s}\n",
		p.resource(i), options, protocol, p.net, p.disk, p.host(i, host), p.host(1-i, "peer"))
}

func (p *pairConfig) host(i int, name string) string {
	id := ""
	if p.ids {
		id = fmt.Sprintf("node-id %d; ", i)
	}
	return fmt.Sprintf("\ton %s { %saddress 127.0.0.1:%d; device minor %d; disk %s; meta-disk internal; }\n",
		name, id, p.port+i, p.minor+i, p.disks[i])
}

// each runs a program with arguments on both resources.
func (p *pairConfig) each(ctx context.Context, program, option string, args ...string) error {
	for i := range 2 {
		if err := p.on(ctx, i, program, option, args...); err != nil {
			return err
		}
	}
	return nil
}

// on runs a program with arguments on resource i.
func (p *pairConfig) on(ctx context.Context, i int, program, option string, args ...string) error {
	return try(ctx, append([]string{program, option, p.file(i)}, append(args, p.resource(i))...)...)
}
