package setup

import (
	"strings"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/pattern"
	"github.com/urbd/urbd/internal/proc/shell"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file keeps passwords out of a backup. Of a handler and of a check it holds only the name of the program. A backup of
// release 0.5 has the whole line, with shell.Blank in the place of what looked like a password.

func isSecret(s config.Setting) bool { return s.Option.Name == "shared-secret" }

var secretMountOption = pattern.Lazy(`(?i)((?:^|,)[\w.-]*(?:pass(?:word|wd|phrase)?|pwd|secret|token|key|auth)\d*=)[^,]*`)

func removeSecrets(s *servicefile.Service) {
	s.CheckCommand = shell.Public(s.CheckCommand)
	for i, m := range s.Mounts {
		s.Mounts[i].Options = secretMountOption().ReplaceAllString(m.Options, "${1}"+shell.Blank)
	}
}

// IsIncomplete reports whether a part of a stored command or of a mount's options was left out, so that it cannot be used.
func IsIncomplete(text string) bool { return strings.Contains(text, shell.Blank) }
