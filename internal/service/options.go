package service

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/urbd/urbd/internal/pattern"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file parses the command-line options that define a service.

var resourceName = pattern.Lazy(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}$`)

// CheckName refuses a resource whose name cannot be a part of the name of a unit.
func CheckName(resource string) error {
	if !resourceName().MatchString(resource) {
		return fmt.Errorf("systemd cannot name a unit after %q. Give the resource a name of letters, digits, '_', '.' and '-'", resource)
	}
	return nil
}

var mountWord = pattern.Lazy(`(?s)^(?:([0-9]{1,5}):)?(/.*?)(?::([^:/]*))?$`)

// AddMount adds [VOLUME:]DIR[:OPTIONS] to a service. Without a number it takes the first of volumes that has no mount yet.
func AddMount(s *servicefile.Service, word string, volumes []uint32) error {
	parts := mountWord().FindStringSubmatch(word)
	if parts == nil {
		return fmt.Errorf("%q is no full path: give one such as /srv/db, 1:/srv/log or /srv/db:noatime", word)
	}
	m := servicefile.Mount{Dir: filepath.Clean(parts[2]), Options: parts[3]}
	free := slices.IndexFunc(volumes, func(v uint32) bool {
		return !slices.ContainsFunc(s.Mounts, func(m servicefile.Mount) bool { return m.Volume == v })
	})
	if number, err := strconv.Atoi(parts[1]); err == nil {
		m.Volume = uint32(number)
	} else if free >= 0 {
		m.Volume = volumes[free]
	} else {
		return fmt.Errorf("no volume is left for %q: give one mount for each volume", word)
	}
	s.Mounts = append(s.Mounts, m)
	return nil
}

var keyWord = pattern.Lazy(`(?s)^(?:([0-9]{1,5}):)?(/.*)$`)

// AddKeyFile gives [VOLUME:]FILE to the mount of that volume. Without a number it is for all mounts.
func AddKeyFile(s *servicefile.Service, word string) error {
	parts := keyWord().FindStringSubmatch(word)
	if parts == nil {
		return fmt.Errorf("%q is no full path: give one such as /root/db.key or 1:/root/log.key", word)
	}
	number, noNumber := strconv.Atoi(parts[1])
	isUsed := false
	for i := range s.Mounts {
		m := &s.Mounts[i]
		if noNumber == nil && m.Volume != uint32(number) {
			continue
		}
		if m.KeyFile != "" {
			return fmt.Errorf("volume %d gets two key files: give each with its volume, as in %[1]d:%s", m.Volume, m.KeyFile)
		}
		m.KeyFile, isUsed = filepath.Clean(parts[2]), true
	}
	if !isUsed {
		return fmt.Errorf("there is no --mount for %q: add one, or name another volume", word)
	}
	return nil
}

// AddAddress adds ADDRESS/LENGTH[@INTERFACE] to a service.
func AddAddress(s *servicefile.Service, word string) error {
	text, link, _ := strings.Cut(word, "@")
	prefix, err := netip.ParsePrefix(text)
	if err != nil {
		return fmt.Errorf("%q is no address with the length of its network: give one such as 192.0.2.10/24 or 2001:db8::10/64", word)
	}
	s.Addresses = append(s.Addresses, servicefile.Address{Prefix: prefix, Interface: link})
	return nil
}

var unitSuffix = pattern.Lazy(`\.(service|target|socket|timer|path|mount|automount|swap|device|slice|scope)$`)

// UnitName returns the full name of a unit. A name without a suffix is that of a service, as it is for systemctl.
func UnitName(name string) string {
	if !unitSuffix().MatchString(name) {
		name += ".service"
	}
	return name
}
