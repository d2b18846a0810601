package main

import (
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/cli/spelling"
)

// This file parses the arguments and options of one command into a call. command.go says what each command takes. An
// option becomes a field of the netlink request, with the number that DRBD gives it. A flag only steers this tool,
// except for the two that call.flag turns into fields. change.go turns the call into a message.

// errHelp asks for the usage of the command.
var errHelp = errors.New("help")

// A call is a command with its arguments understood.
type call struct {
	*command
	args   []string          // The arguments as typed, one for each of command.args.
	given  map[string]string // The flags that were given. A flag without a value has "".
	fields []genl.FieldValue // The options, as fields of the request.
	reset  bool              // --set-defaults was given.

	id    genl.CfgContext // The resource, peer and volume that the arguments name.
	minor uint32
	extra []part // Further attributes of the request, which come from arguments.
}

// A part is a nested attribute of a request, with some of its fields.
type part struct {
	nest   genl.Nest
	fields []genl.FieldValue
}

// object is what messages are about: the first argument as typed.
func (c *call) object() string { return c.args[0] }

// has reports whether a flag was given.
func (c *call) has(flag string) bool { _, ok := c.given[flag]; return ok }

func parseCall(cmd *command, args []string) (*call, error) {
	c := &call{command: cmd, given: map[string]string{}, id: genl.Named(""), minor: genl.NoMinor}
	if err := c.split(args); err != nil {
		return nil, err
	}
	if cmd.all && len(c.args) == 0 {
		c.args = []string{"all"}
	}
	if len(c.args) < len(cmd.args) && !c.compat8() {
		return nil, refusal.Because("Missing argument '%s'", cmd.args[len(c.args)]).
			Then("Give the arguments %s.", cmd.argumentText())
	}
	if len(c.args) > len(cmd.args) {
		excess := c.args[len(cmd.args):]
		return nil, refusal.Because("Excess arguments: %s", strings.Join(excess, " ")).Then("%s", cmd.adviceOnExcess(excess[0]))
	}
	for i, arg := range c.args {
		if err := c.argument(cmd.args[i], arg); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// adviceOnExcess says what to do about the first argument that is one too many.
func (c *command) adviceOnExcess(word string) string {
	if _, err := genl.ParseSize(word, 's'); err == nil && c.name == "resize" {
		return "A size is an option: write --size=" + word + "."
	}
	return "Leave them out. A value of an option follows its '=', as in --name=value."
}

// compat8 reports whether the call is new-resource without a node id, as in DRBD 8. If so, it also adds the fields
// node_id (4) with the value 0, and drbd8_compat_mode (15).
func (c *call) compat8() bool {
	if c.name != "new-resource" || len(c.args) != 1 {
		return false
	}
	c.fields = append(c.fields, genl.FieldValue{Number: 4, Value: uint32(0)}, genl.FieldValue{Number: 15, Value: true})
	return true
}

// split sorts options from arguments, which may come in any order.
func (c *call) split(args []string) error {
	takesSecret := func(word string) bool { return word == "--"+secretNotice && c.options == genl.NetOptions }
	s := getopt.Scanner{Rest: args, Options: c.accepted, IsWord: func(word string) bool {
		return word == "--help" || takesSecret(word) || isNumber(word)
	}}
	for s.More() {
		var err error
		switch item, mistake := s.Next(); {
		case mistake != nil:
			err = c.refuseOption(mistake)
		case item.Name != "":
			err = c.option(item.Name, item.Value)
		case item.Typed == "--help" && !s.OptionsHaveEnded():
			err = errHelp
		case takesSecret(item.Typed) && !s.OptionsHaveEnded():
			err = c.secretFromEnvironment()
		default:
			c.args = append(c.args, item.Typed)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func isNumber(s string) bool { _, err := strconv.Atoi(s); return err == nil }

// --secret-from-environment replaces --shared-secret, and takes the secret from URBD_SHARED_SECRET. urbdadm uses it,
// because every user can read a command line.
const (
	secretNotice = "secret-from-environment"
	secretName   = "URBD_SHARED_SECRET"
)

func (c *call) secretFromEnvironment() error {
	secret := os.Getenv(secretName)
	if secret == "" {
		return refusal.Because("option '--%s': %s is not set", secretNotice, secretName).
			Then("Export the secret as %s, or give --shared-secret.", secretName)
	}
	return c.option("shared-secret", secret)
}

// accepted lists the flags and options of the command.
func (c *command) accepted() (all []getopt.Option) {
	for _, f := range c.flags {
		all = append(all, getopt.Option{Name: f.name, Short: f.short, Arg: f.arg})
	}
	for _, o := range c.optionList() {
		arg := getopt.Required
		if o.Kind == genl.Boolean {
			arg = getopt.Optional
		}
		all = append(all, getopt.Option{Name: o.Name, Arg: arg})
	}
	if c.setDefaults {
		all = append(all, getopt.Option{Name: "set-defaults", Arg: getopt.Optional})
	}
	return all
}

func (c *command) findFlag(name string) *flag {
	if i := slices.IndexFunc(c.flags, func(f flag) bool { return f.name == name }); i >= 0 {
		return &c.flags[i]
	}
	return nil
}

func (c *command) refuseOption(m *getopt.Mistake) error {
	cause := refusal.Because("%v", m)
	switch m.Kind {
	case getopt.UnknownLetter:
		return cause.Then("Write the long name of the option, with two dashes before it.")
	case getopt.UnknownName:
		return cause.Then("%sCorrect the option, or leave it out.", spelling.Suggest("--", m.Name, m.Names))
	case getopt.Ambiguous:
		return cause.Then("Write the whole name of the option.")
	case getopt.UnwantedValue:
		return cause.Then("Leave out the '=' and the value.")
	}
	usage := "--" + m.Name + "=VALUE"
	if c.findFlag(m.Name) == nil {
		usage = strings.Trim(optionUsage(c.options.Find(m.Name)), "[]")
	}
	return refusal.Because("option '--%s' requires an argument", m.Name).Then("Write it as %s.", usage)
}

// option takes one of the accepted options, by its whole name.
func (c *call) option(name, value string) error {
	if name == "set-defaults" {
		if value != "" && value != "yes" {
			return refusal.Because("option '--%s' doesn't allow an argument", name).
				Then("Leave out the '=' and the value, or the whole option.")
		}
		c.reset = true
		return nil
	}
	if f := c.findFlag(name); f != nil {
		return c.flag(*f, value)
	}
	op := c.options.Find(name)
	f, err := c.options.Parse(op, value)
	if err != nil && name == "shared-secret" {
		value = "..." // messages may end up in a log
	}
	if err != nil {
		return refusal.Because("Option --%s: invalid argument '%s': %v", name, value, err).
			Then("Write it as %s.", strings.Trim(optionUsage(op), "[]"))
	}
	c.fields = append(c.fields, f)
	return nil
}

func (c *call) flag(f flag, value string) error {
	if err := f.check(value); err != nil {
		return err
	}
	if f.name == "overwrite-data-of-peer" {
		c.fields = append(c.fields, genl.FieldValue{Number: 1, Value: true}) // That is the old name of --force.
	}
	if f.name == "keep-data" {
		c.fields = append(c.fields, genl.FieldValue{Number: 40, Value: true}) // ResizeParms.KeepData
	}
	if f.name == "verbose" {
		value = c.given[f.name] + "v" // -vv says more than -v
	}
	c.given[f.name] = value
	return nil
}

// check refuses a value that the flag cannot have.
func (f flag) check(value string) error {
	switch {
	case strings.HasSuffix(f.name, "wfc-timeout"):
		_, err := waitLimit(f.name, value)
		return err
	case f.arg == getopt.Required && !isNumber(value):
		return refusal.Because("Option --%s: invalid argument '%s': it is not a number", f.name, value).
			Then("Write it as --%s=NUMBER.", f.name)
	case f.name == "color" && !slices.Contains([]string{"", "always", "never", "auto"}, value):
		return unknownColor(value)
	case f.arg == getopt.Optional && f.name != "color" && !slices.Contains([]string{"", "yes", "no"}, value):
		return refusal.Because("Option --%s: invalid argument '%s': must be yes or no", f.name, value).
			Then("Write it as --%s.", f.name)
	}
	return nil
}

// argument parses the text of the argument that the command's table calls name.
func (c *call) argument(name, text string) (err error) {
	// A command without a request of its own changes nothing, and only asks.
	if isQuestionAboutAll := c.all && c.request == 0; text == "" && !isQuestionAboutAll {
		return refusal.Because("Missing argument '%s'", name).Then("A name or a number cannot be empty. Give the arguments %s.", c.argumentText())
	}
	switch name {
	case "resource":
		c.id.ResourceName = text
		if text == "all" && !c.all {
			return refusal.Because("command does not accept argument 'all'").
				Then("Name one resource, or run 'urbdadm %s all'.", c.name)
		}
	case "minor":
		c.minor, err = parseMinor(text)
	case "volume":
		c.id.Volume, err = c.number(name, text, 65534)
	case "peer_node_id":
		c.id.PeerNodeID, err = c.number(name, text, 31)
	case "node_id":
		var n uint32
		n, err = c.number(name, text, 31)
		c.fields = append(c.fields, genl.FieldValue{Number: 4, Value: n})
	case "new_name":
		c.extra = append(c.extra, part{genl.NestRenameResourceParms, []genl.FieldValue{{Number: 1, Value: text}}})
	case "local-addr":
		return c.address(1, "local:", text)
	case "remote-addr":
		return c.address(2, "peer:", text)
	case "lower_dev":
		return c.device(1, text)
	case "meta_data_dev":
		if text == "internal" {
			text = c.args[1]
		}
		return c.device(2, text)
	case "meta_data_index":
		return c.metaIndex(text)
	}
	return err
}

func (c *call) number(name, text string, most uint32) (uint32, error) {
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil || uint32(n) > most {
		return 0, refusal.Because("'%s' is not a %s: a number from 0 to %d", text, name, most).
			Then("Give the arguments in this order: %s.", c.argumentText())
	}
	return uint32(n), nil
}

// drbdMajor is DRBD's block major.
const drbdMajor = 147

// parseMinor takes N, /dev/drbdN, or any device node of DRBD.
func parseMinor(text string) (uint32, error) {
	digits := strings.TrimPrefix(strings.TrimPrefix(text, "/dev/"), "drbd")
	if n, err := strconv.ParseUint(digits, 10, 32); err == nil && n < 1<<20 {
		return uint32(n), nil
	}
	var st unix.Stat_t
	if err := unix.Stat(text, &st); err == nil && st.Mode&unix.S_IFMT == unix.S_IFBLK && unix.Major(st.Rdev) == drbdMajor {
		return unix.Minor(st.Rdev), nil
	}
	if to, err := os.Readlink(text); err == nil && to != text && strings.HasPrefix(to, "/dev/drbd") {
		return parseMinor(to)
	}
	return 0, refusal.Because("Cannot determine minor device number of device '%s'", text).
		Then("Give the N of /dev/drbdN: 'urbdsetup status --verbose' shows the minors. urbdadm takes the name of a resource instead.")
}

func (c *call) device(field uint16, path string) error {
	if !strings.HasPrefix(path, "/") {
		return refusal.Because("'%s' is not an absolute path", path).
			Then("Name the device with its whole path, as 'lsblk --paths' lists it.")
	}
	c.fields = append(c.fields, genl.FieldValue{Number: field, Value: path})
	return nil
}

func (c *call) metaIndex(text string) error {
	var n int64
	switch text {
	case "internal", "flex-internal":
		n = int64(genl.MetaFlexInternal)
	case "flexible", "flex-external":
		n = int64(genl.MetaFlexExternal)
	default:
		var err error
		if n, err = strconv.ParseInt(text, 10, 32); err != nil || n < 0 || n > math.MaxInt16 {
			return refusal.Because("'%s' is not a meta data index: internal, flexible, or a slot number", text).
				Then("Write 'internal' for meta data at the end of the lower disk, or 'flexible' for a meta disk of their own.")
		}
	}
	c.fields = append(c.fields, genl.FieldValue{Number: 3, Value: int32(n)})
	return nil
}

// address adds one end of a path.
func (c *call) address(field uint16, prefix, text string) error {
	a, err := parseAddr(strings.TrimPrefix(text, prefix))
	if err != nil {
		return err
	}
	if len(c.extra) == 0 {
		c.extra = []part{{nest: genl.NestPathParms}}
	}
	c.extra[0].fields = append(c.extra[0].fields, genl.FieldValue{Number: field, Value: a})
	return nil
}

// defaultPort is DRBD's.
const defaultPort = 7788

// parseAddr takes [AF:]ADDR[:PORT]. IPv6 addresses stand in brackets if a port
// follows; names are looked up.
func parseAddr(text string) (genl.Addr, error) {
	family, rest, ok := strings.Cut(text, ":")
	switch {
	case ok && (family == "ipv4" || family == "ipv6"):
	case ok && (family == "ssocks" || family == "sdp"):
		return genl.Addr{}, refusal.Because("address family %s of '%s' is not supported, use ipv4 or ipv6", family, text).
			Then("Write an address as in 'ipv4:192.0.2.1:7789' or 'ipv6:[2001:db8::1]:7789'.")
	default:
		family, rest = "ipv4", text
		if strings.HasPrefix(text, "[") || strings.Count(text, ":") > 1 {
			family = "ipv6"
		}
	}
	host, port, err := splitPort(family, rest)
	if err != nil {
		return genl.Addr{}, refusal.Because("does not look like an endpoint address '%s': %w", text, err).
			Then("Write an address as in 'ipv4:192.0.2.1:7789' or 'ipv6:[2001:db8::1]:7789'.")
	}
	ip, err := lookup(family, host)
	if err != nil {
		return genl.Addr{}, refusal.Because("can not resolve the hostname '%s': %w", host, err).
			Then("Write an address as in 'ipv4:192.0.2.1:7789' or 'ipv6:[2001:db8::1]:7789'.")
	}
	return genl.Addr{AddrPort: netip.AddrPortFrom(ip, port)}, nil
}

func splitPort(family, text string) (host string, port uint16, err error) {
	if family == "ipv6" {
		inner, bracketed := strings.CutPrefix(text, "[")
		if !bracketed {
			return text, defaultPort, nil
		}
		host, text, bracketed = strings.Cut(inner, "]")
		if !bracketed {
			return "", 0, errors.New("missing ]")
		}
	} else if i := strings.LastIndexByte(text, ':'); i >= 0 {
		host, text = text[:i], text[i:]
	} else {
		host, text = text, ""
	}
	if text == "" {
		return host, defaultPort, nil
	}
	n, err := strconv.ParseUint(strings.TrimPrefix(text, ":"), 10, 16)
	return host, uint16(n), err
}

func lookup(family, host string) (netip.Addr, error) {
	ip, err := netip.ParseAddr(host)
	if err != nil {
		found, err := net.ResolveIPAddr("ip"+family[3:], host)
		if err != nil {
			return ip, err
		}
		a, _ := netip.AddrFromSlice(found.IP)
		return a.Unmap(), nil
	}
	if zone := ip.Zone(); zone != "" && !isNumber(zone) {
		i, err := net.InterfaceByName(zone)
		if err != nil {
			return ip, err
		}
		ip = ip.WithZone(strconv.Itoa(i.Index))
	}
	if ip.Is4() != (family == "ipv4") {
		return ip, fmt.Errorf("not an %s address", family)
	}
	return ip, nil
}
