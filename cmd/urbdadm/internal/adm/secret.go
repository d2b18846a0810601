package adm

import (
	"strings"

	"github.com/urbd/urbd/internal/proc/shell"
)

// A shared secret is never an argument of the setup tool, because everybody may read arguments. It goes through the
// environment, which only root can read.
const (
	secretOption = "--shared-secret="
	secretNotice = "--secret-from-environment" // in its place
	secretName   = "URBD_SHARED_SECRET"
)

// withoutSecret returns args as they are executed, and what the environment has to
// hold for them.
func withoutSecret(args []string) (out, env []string) {
	for _, arg := range args {
		if secret, ok := strings.CutPrefix(arg, secretOption); ok && secret != "" {
			arg, env = secretNotice, []string{secretName + "=" + secret}
		}
		out = append(out, arg)
	}
	return out, env
}

// masked returns args for messages, which may end up in a log.
func masked(args []string) []string {
	if len(args) == 3 && args[0] == shell.Path { // It is the line of a handler.
		return []string{args[0], args[1], shell.Public(args[2])}
	}
	var out []string
	for _, arg := range args {
		if strings.HasPrefix(arg, secretOption) {
			arg = secretOption + "..."
		}
		out = append(out, arg)
	}
	return out
}
