package create

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/pattern"
	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/confedit"
)

// choices are the values that init picks, and that a later run has to pick again.
type choices struct {
	secret      string
	port, minor int
}

var (
	secretLine = pattern.Lazy(`shared-secret "(\w+)";`)
	minorLine  = pattern.Lazy(`device minor (\d+);`)
	portLine   = pattern.Lazy(`address .*:(\d+);`)
)

// choicesIn reads the choices back from the file of an earlier run.
func choicesIn(text string) (c choices, ok bool) {
	secret, minor, port := secretLine().FindStringSubmatch(text), minorLine().FindStringSubmatch(text), portLine().FindStringSubmatch(text)
	if secret == nil || minor == nil || port == nil {
		return c, false
	}
	c.secret = secret[1]
	c.minor, _ = strconv.Atoi(minor[1]) // A wrong number makes another text, which is refused.
	c.port, _ = strconv.Atoi(port[1])
	return c, true
}

// stamp is the device UUID by which the meta data of a node are known as this resource's.
func (c choices) stamp(node string) uint64 { return provision.Stamp(c.secret, node) }

// configText is the file that all nodes get.
func (p *plan) configText() string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	var inherited []config.Setting
	if p.restore != nil {
		inherited = p.restore.inherited
	}
	inherited = slices.Concat(inherited, p.spec.Options)
	section := func(kind config.Section, own ...string) {
		if lines := withInherited(own, kind, inherited); len(lines) > 0 {
			line("\t%v {\n\t\t%s\n\t}", kind, strings.Join(lines, "\n\t\t"))
		}
	}
	line("%s Keep this file the same on all nodes; urbd.conf(5) explains it.", provision.WrittenByInit)
	line(`resource "%s" {`, p.spec.Resource)
	options := provision.ClusterOptions
	if len(p.members) <= 2 && p.witness == nil {
		options = provision.PairOptions
	}
	if p.spec.Disks() >= 3 {
		options = append(slices.Clip(options), provision.RedundancyLine)
	}
	section(config.SectionOptions, options...)
	net := []string{"protocol C;", "cram-hmac-alg sha256;", `shared-secret "` + p.secret + `";`, "verify-alg sha256;"}
	if !slices.ContainsFunc(inherited, func(s config.Setting) bool { return s.Option.Name == "tls" && s.Value == "no" }) {
		net = append(net, provision.RequireEncryptionLines...)
	}
	section(config.SectionNet, net...)
	var names []string
	for id, m := range p.members {
		names = append(names, `"`+m.Name+`"`)
		line("\ton \"%s\" {", m.Name)
		line("\t\tnode-id %d;", id)
		line("\t\taddress %s;", addressText(m.address, p.port))
		for i, part := range p.parts() {
			n := m.node
			if i > 0 && n.Disk != "" {
				n = m.extraVolumes[i-1].node
			}
			line("\t\tvolume %d {", part.stored.Number)
			line("\t\t\tdevice minor %d;", p.minor+i)
			switch {
			case n.Disk == "":
				line("\t\t\tdisk none;")
			case n.MetaDisk == "":
				line("\t\t\tdisk \"%s\";\n\t\t\tmeta-disk internal;", n.Disk)
			default:
				line("\t\t\tdisk \"%s\";\n\t\t\tmeta-disk \"%s\";", n.Disk, n.MetaDisk)
			}
			line("\t\t}")
		}
		line("\t}")
	}
	line("\tconnection-mesh { hosts %s; }", strings.Join(names, " "))
	section(config.SectionDisk)
	section(config.SectionStartup)
	section(config.SectionHandlers)
	line("}")
	if p.witness == nil {
		return b.String()
	}
	// This fails only with the choices of a foreign file. The text then stays as it is, and differs from that file.
	file, _ := confedit.File{Text: b.String(), Resource: p.spec.Resource}.WithWitness(p.witness)
	return file.Text
}

func addressText(addr netip.Addr, port int) string {
	text := netip.AddrPortFrom(addr, uint16(port)).String()
	if addr.Is6() {
		return "ipv6 " + text
	}
	return text
}

// zeroStamp is the stamp of meta data on a disk that was zeroed.
func (c choices) zeroStamp(node string) uint64 { return c.stamp("zeroes\x00" + node) }
