package adm

import (
	"context"
	"io"

	"github.com/urbd/urbd/internal/cli/series"
)

// This file saves process starts when a command has many targets. It starts urbdsetup or urbdmeta once, as a "server"
// that runs a series of calls (package series). A server is a child of urbdadm, and has nothing to do with the daemon.

// manyTargets is the number of targets from which a lower tool is started once for all calls, and not for each.
const manyTargets = 8

// servers are the lower tools that run a series of calls, by their paths. The value is nil for a tool that cannot.
type servers map[string]*series.Tool

// server returns the process that runs c in a series. It returns nil if c needs a process of its own: if it may wait
// for long or ask the user, or if the user has named the tool.
func (a *app) server(c *call, path string) *series.Tool {
	switch {
	case !a.many:
		return nil
	case c.tool == toolSetup && c.timeoutClass != forever && a.opts.setup == "":
	case c.tool == toolMeta && c.ignore && a.opts.meta == "":
	default:
		return nil
	}
	t, known := a.servers[path]
	if !known {
		t, _ = series.Start(path, a.stderr) // If this fails, each call gets its own process.
		if a.servers == nil {
			a.servers = servers{}
		}
		a.servers[path] = t
	}
	return t
}

// serve has t do a call with these arguments.
func (a *app) serve(ctx context.Context, t *series.Tool, path string, args, env []string, out, errs io.Writer) (code int, err error) {
	end, err := t.Run(ctx, args, env)
	if err != nil {
		delete(a.servers, path) // the next call starts another
		return 0, err
	}
	_, _ = out.Write(end.Out)
	if errs != nil {
		_, _ = errs.Write(end.Err)
	}
	return end.Code, nil
}

// end stops all servers.
func (s servers) end() {
	for _, t := range s {
		if t != nil {
			_ = t.Close()
		}
	}
}
