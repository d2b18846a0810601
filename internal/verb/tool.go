package verb

import (
	"strconv"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/health"
)

// Tool is what urbdadm does for a verb.
type Tool interface {
	// UsageError prints what is wrong with the command line, and returns the exit code.
	UsageError(err error) int
	// Report prints an error with its next step, if there is one, and returns the exit code.
	Report(err error) int
	// Refuse prints an error and returns code. otherwise is the next step of an error that has none of its own.
	Refuse(code int, err error, otherwise string) int
	// Advise prints a next step, unless urbdadm was called by DRBD's name.
	Advise(text string)

	// Node returns the name of this machine.
	Node() (string, error)
	// LoadConfig reads the configuration. It has no resources if the node has none, or after an error.
	LoadConfig() (Config, error)
	// NeedConfig is LoadConfig for a verb that cannot do without. It prints the error, and returns an exit code that is not 0.
	NeedConfig() (Config, int)
	// Find returns what a word names in the configuration that was loaded, as DRBD's verbs do.
	Find(word string) (Local, error)
	// Compare asks the daemon how one resource runs, or "all". The function that it returns compares one of them with
	// the configuration that was loaded.
	Compare(which string) (func(resource string) *health.Comparison, error)
	// Remarks returns what is odd about the configuration that was loaded.
	Remarks() []config.Warning
}

// Config is the configuration, and what it takes to find this node in it.
type Config struct {
	*config.Resources // It is nil without a configuration.

	Node      string
	IsLocal   func(config.Address) bool
	IsStacked bool // The command is about the resources that are stacked on others.
}

// Local is a resource as this node sees it. Its zero value stands for one that the configuration does not give this node.
type Local struct {
	Res  *config.Resource
	Host *config.Host
	Node string // This machine, of several that a stacked host may be.
}

// Links returns the connections of this node.
func (l Local) Links() []config.Link { return l.Res.LinksOf(l.Host, l.Node) }

// HostOf returns this node in a resource, or nil.
func (c Config) HostOf(res *config.Resource) *config.Host { return res.Host(c.Node, c.IsLocal) }

// Local returns the resource with that name.
func (c Config) Local(name string) Local {
	if c.Resources != nil {
		if res := c.Find(name); res != nil && c.HostOf(res) != nil {
			return Local{res, c.HostOf(res), c.Node}
		}
	}
	return Local{}
}

// VolumeNames returns all volumes of this node as RESOURCE/VOLUME, stacked or not.
func (c Config) VolumeNames() (names []string) {
	if c.Resources == nil {
		return nil
	}
	for _, res := range c.List {
		if h := c.HostOf(res); h != nil {
			for _, v := range h.Volumes {
				names = append(names, res.Name+"/"+strconv.Itoa(v.VNR))
			}
		}
	}
	return names
}

// All returns the resources of this node that the command is about: the stacked ones, or else the others.
func (c Config) All() (all []Local) {
	if c.Resources == nil {
		return nil
	}
	for _, res := range c.List {
		if h := c.HostOf(res); h != nil && (h.Lower != nil) == c.IsStacked {
			all = append(all, Local{res, h, c.Node})
		}
	}
	return all
}
