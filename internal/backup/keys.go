package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/restic"
	"github.com/urbd/urbd/internal/pattern"
	"github.com/urbd/urbd/internal/remote"
	"github.com/urbd/urbd/internal/textfile"
)

// This file reads the name of a repository of restic, and what opens it. No error shows a secret.

var (
	resticScheme = pattern.Lazy(`^[a-z][a-z0-9]*:`)
	// A user's name may have an @, a password may have a slash, and rclone takes its keys in the name of a remote.
	resticPassword = pattern.Lazy(`://[^/]*:[^/]*@|://[^/:\[]*:[0-9]*[^0-9/].*@|^rclone:.*,[a-z0-9_]*(pass|password|password2|secret|key|token|sas_url)=`)
	envLine        = pattern.Lazy(`^(?:export\s+)?([A-Za-z_][A-Za-z0-9_]*)=(.*)$`)
	// envValue matches what a shell would take as it stands: a word, or a text in quotes. A comment may follow.
	envValue    = pattern.Lazy(`^(?:'([^']*)'|"([^"$\\\x60]*)"|([^\s'"$\\\x60;&|<>()~][^\s'"$\\\x60;&|<>()]*))?(?:\s+#.*)?$`)
	ownVariable = pattern.Lazy(`^RESTIC_(REPOSITORY|PASSWORD)`)
)

// parseRestic takes what restic's --repo does. A folder gets its whole path.
func parseRestic(location string) (_ Place, err error) {
	location = strings.TrimPrefix(location, "local:")
	switch {
	case location == "" || len(location) > 400 || !utf8.ValidString(location) || strings.ContainsFunc(location, unicode.IsControl):
		return Place{}, errors.New("that is no name of a repository. Write it like restic:/var/backups/r0 or restic:s3:https://s3.example.org/bucket/r0")
	case resticPassword().MatchString(location):
		return Place{}, errors.New("the name of the repository has a password, which logs and states would show. Give that in --env-file, as RESTIC_REST_PASSWORD")
	case !resticScheme().MatchString(location):
		location, err = filepath.Abs(location)
	}
	return Place{Restic: location}, err
}

// WithKeys returns the place with the password and the variables in two files, either of which may be "". What they leave open
// is taken from a resource of this node that has the same repository.
func (p Place) WithKeys(passwordFile, envFile string) (_ Place, err error) {
	if p.Restic == "" && passwordFile+envFile != "" {
		return p, errors.New("only a place that begins with restic: has a password and keys. Leave out --password-file and --env-file, and know that a folder is not encrypted")
	} else if p.Restic == "" {
		return p, nil
	}
	var keys farcopy.Keys
	if p.Keys == nil {
		p.Keys = farcopy.KeysOf(p.String())
	}
	if p.Keys != nil {
		keys = *p.Keys
	}
	if passwordFile != "" {
		text, err := readSecret(passwordFile)
		if keys.Password = strings.TrimSpace(text); err != nil { // restic reads such a file in the same way.
			return p, err
		}
	}
	if envFile != "" {
		if keys.Env, err = readEnv(envFile); err != nil {
			return p, err
		}
	}
	switch {
	case keys.Password == "" && passwordFile != "":
		return p, fmt.Errorf("%s is empty. Write the password into it", passwordFile)
	case keys.Password == "":
		return p, fmt.Errorf("this node has no password for %s. Add --password-file, and --env-file if the store has keys. Only root has those that the nodes remember", p)
	}
	p.Keys = &keys
	return p, nil
}

func readSecret(path string) (string, error) {
	const longest = 64 << 10
	file, err := os.Open(path) // It may be a pipe.
	if err != nil {
		return "", err
	}
	defer file.Close()
	text, err := io.ReadAll(io.LimitReader(textfile.NewReader(file), longest+1))
	if err == nil && (len(text) > longest || !utf8.Valid(text) || bytes.IndexByte(text, 0) >= 0) {
		err = fmt.Errorf("%s is no short text in UTF-8. Name another file", path)
	}
	return string(text), err
}

// readEnv reads lines of NAME=VALUE. It refuses a line that would mean something else to a shell.
func readEnv(path string) (env []string, _ error) {
	text, err := readSecret(path)
	if err != nil {
		return nil, err
	}
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		parts := envLine().FindStringSubmatch(line)
		if parts == nil {
			return nil, fmt.Errorf("line %d of %s is not understood. Write it as NAME=VALUE", i+1, path)
		}
		name, value := parts[1], parts[2]
		if ownVariable().MatchString(name) {
			return nil, fmt.Errorf("line %d of %s sets %s, which the place and --password-file do. Remove that line", i+1, path, name)
		}
		if parts = envValue().FindStringSubmatch(value); parts == nil {
			return nil, fmt.Errorf("a shell would change the value in line %d of %s. Write the value out in single quotes, with nothing behind them", i+1, path)
		}
		env = append(env, name+"="+strings.Join(parts[1:], ""))
	}
	return env, nil
}

// repository is for a place that is one. alive may be nil.
func (p Place) repository(stderr io.Writer, alive func()) (*restic.Repository, error) {
	p, err := p.WithKeys("", "")
	if err != nil {
		return nil, err
	}
	location := p.Restic
	if host := p.Keys.Host; host != "" && !remote.IsThisMachine(host) {
		if _, err := os.Stat(filepath.Join(location, "config")); err != nil { // It may be shared, or have been brought here.
			location = "sftp:" + host + ":" + location
		}
	}
	return &restic.Repository{Location: location, Password: p.Keys.Password, Env: p.Keys.Env, Alive: alive, Stderr: stderr}, nil
}
