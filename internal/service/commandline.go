package service

import (
	"fmt"
	"strings"

	"github.com/urbd/urbd/internal/remote"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// CommandFor returns the command that sets a service up, for a shell.
func CommandFor(s *servicefile.Service, resource string) string {
	words := []string{"urbdadm service", resource}
	add := func(option, value string) { words = append(words, "--"+option, remote.Quote(value)) }
	for _, m := range s.Mounts {
		word := fmt.Sprintf("%d:%s", m.Volume, m.Dir)
		if m.Options != "" || strings.Contains(m.Dir, ":") {
			word += ":" + m.Options
		}
		add("mount", word)
		if m.KeyFile != "" {
			add("key-file", fmt.Sprintf("%d:%s", m.Volume, m.KeyFile))
		}
	}
	for _, a := range s.Addresses {
		add("address", a.String())
	}
	for _, u := range s.Units {
		add("unit", u)
	}
	if s.CheckCommand != "" {
		add("check", s.CheckCommand)
	}
	if s.OnDiskless {
		words = append(words, "--on-diskless")
	}
	if s.StopSeconds != 0 {
		add("stop-timeout", fmt.Sprint(s.StopSeconds))
	}
	if s.RebootIfStuck {
		words = append(words, "--reboot-if-stuck")
	}
	return strings.Join(words, " ")
}
