package setup

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/urbd/urbd/internal/pattern"
)

// This file takes passwords out of the commands that a state holds. It goes by their forms, and in doubt takes too much.

// Blank stands in a stored command where a secret was.
const Blank = "SECRET"

const (
	// word is one word of the shell, or the rest of one. The quotes of a handler may have backslashes.
	word = `(\\"[^"]*\\"|"(?:\\.|[^"\\])*"|'[^']*'|(?:\\[^"]|[^\s'"\\])+)`
	// secretName is that of a variable, an option, a parameter or a header.
	secretName = `(?i:[\w.-]*(?:pass(?:word|wd|phrase)?|pwd|secret|token|key|auth|credentials?|community|signature)(?:[_-]?(?:id|\d+))?)`
)

// secretForms have the secret as their only group.
var secretForms = sync.OnceValue(func() []*regexp.Regexp {
	return []*regexp.Regexp{
		regexp.MustCompile(`\w://[^\s/:'"]*:([^\s'"]+)@`),
		regexp.MustCompile(`(?i)https?://([^\s/:'"]+)@`),
		regexp.MustCompile(`(?i)https?://[^\s/'"]+/([^\s'"]*[\w-]{20}[^\s'"\\]*)`), // The address of a web hook is its password.
		regexp.MustCompile(`(?i)(?:authorization|cookie): *([^'"\\]+)`),
		regexp.MustCompile(secretName + `(?: *= *|\\?["']?: *)` + word),
		regexp.MustCompile(`\s--?` + secretName + `\s+` + word),
		optionOf(`curl`, `(?:-[a-zA-Z]*[uU]|--user|--proxy-user)[\s=]*`),
		optionOf(`mysql\w*|mariadb[\w-]*`, `-p`),
		optionOf(`sshpass|fence_\w+|mongo\w*|rabbitmq\w+`, `-p\s*`),
		optionOf(`ipmitool|sqlcmd|mosquitto_\w+`, `-P\s*`),
		optionOf(`redis-cli|valkey-cli`, `-a\s*`),
		optionOf(`ldap\w+`, `-w\s*`),
		optionOf(`snmp\w+`, `-c\s*`),
		optionOf(`smbclient|rpcclient`, `(?:-U|--user)[\s=]*`),
	}
})

// optionOf is the form of an option that has a password only for some programs. For others, -p is a port.
func optionOf(programs, option string) *regexp.Regexp {
	return regexp.MustCompile(`\b(?:` + programs + `)(?:\s+(?:'[^']*'|"[^"]*"|[^\s;|&])+)*?\s+` + option + word)
}

// reference is a value that only says where the secret is.
var reference = pattern.Lazy(`^\\?"?(?:\$\(|\$\{?[A-Z_]+\}?\\?"?$|/(?:etc|root|run|var|usr)/)`)

// shortestKnownSecret is the length from which a part of a word is taken for a known secret, and not for chance.
const shortestKnownSecret = 8

// withoutSecrets returns a command in which Blank stands for each known secret, and for all that looks like one.
func withoutSecrets(command string, known []string) string {
	for _, secret := range slices.SortedFunc(slices.Values(known), func(a, b string) int { return cmp.Compare(len(b), len(a)) }) {
		if len(secret) >= shortestKnownSecret {
			command = strings.ReplaceAll(command, secret, Blank)
		} else if secret != "" {
			command = blankOut(command, regexp.MustCompile(`[\s='":](`+regexp.QuoteMeta(strings.ToValidUTF8(secret, "?"))+`)(?:$|[\s'"\\;@])`))
		}
	}
	for _, form := range secretForms() {
		command = blankOut(command, form)
	}
	return command
}

func blankOut(command string, form *regexp.Regexp) string {
	for _, at := range slices.Backward(form.FindAllStringSubmatchIndex(command, -1)) {
		if from, to := at[2], at[3]; !reference().MatchString(command[from:to]) {
			command = command[:from] + Blank + command[to:]
		}
	}
	return command
}
