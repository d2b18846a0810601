package verb

import (
	"fmt"
	"slices"
	"strings"
)

// OnAllNodes is for a verb that works on all nodes of the resource in its first word, and may have a second word. It returns
// that resource, and its hosts with this one first. If it cannot, it says why, and returns an exit code that is not 0.
func (c *Call) OnAllNodes() (l Local, hosts []string, code int) {
	if len(c.Words) == 0 || len(c.Words) > 2 {
		return l, nil, c.UsageError(fmt.Errorf("%s takes %s: give just that", c.Verb.Name, c.Verb.Usage))
	}
	conf, code := c.NeedConfig()
	if code != 0 {
		return l, nil, code
	}
	if l = conf.Local(c.Words[0]); l.Res == nil {
		return l, nil, c.UsageError(fmt.Errorf("the configuration gives %s no resource %q. 'urbdadm sh-resources' lists the names", conf.Node, c.Words[0]))
	}
	hosts = []string{l.Host.Name}
	for _, h := range l.Res.Machines() {
		if h != l.Host {
			hosts = append(hosts, h.Name)
		}
	}
	return l, hosts, 0
}

// HostAmong returns the host of a resource that a word means. Letter case does not count, and the domain may be left out.
func HostAmong(resource string, hosts []string, word string) (string, error) {
	if slices.Contains(hosts, word) {
		return word, nil
	}
	fitting := slices.DeleteFunc(slices.Clone(hosts), func(host string) bool {
		short, _, _ := strings.Cut(host, ".")
		return !strings.EqualFold(host, word) && !strings.EqualFold(short, word)
	})
	if len(fitting) != 1 {
		return "", fmt.Errorf("%s has no node %q: name one of %s", resource, word, strings.Join(hosts, ", "))
	}
	return fitting[0], nil
}
