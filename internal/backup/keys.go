package backup

import (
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
)

// This file parses the location of a restic repository, and finds its credentials. urbd calls those "keys"
// (farcopy.Keys): the password and the storage's environment variables, not restic's own key files. They come from the
// command line or from what this node has saved. No error shows a secret.

var (
	resticScheme = pattern.Lazy(`^[a-z][a-z0-9]*:`)
	// A user's name may have an @, a password may have a slash, and rclone takes its keys in the name of a remote.
	resticPassword = pattern.Lazy(`://[^/]*:[^/]*@|://[^/:\[]*:[0-9]*[^0-9/].*@|^rclone:.*,[a-z0-9_]*(pass|password|password2|secret|key|token|sas_url)=`)
)

// parseRestic parses a location in the syntax of restic's --repo. It makes a local path absolute, and refuses a
// location that contains a password.
func parseRestic(location string) (_ Destination, err error) {
	location = strings.TrimPrefix(location, "local:")
	switch {
	case location == "" || len(location) > 400 || !utf8.ValidString(location) || strings.ContainsFunc(location, unicode.IsControl):
		return Destination{}, errors.New("that is no name of a repository. Write it like restic:/var/backups/r0 or restic:s3:https://s3.example.org/bucket/r0")
	case resticPassword().MatchString(location):
		return Destination{}, errors.New("the name of the repository has a password, which logs and backups would show. Give that in --env-file, as RESTIC_REST_PASSWORD")
	case !resticScheme().MatchString(location):
		location, err = filepath.Abs(location)
	}
	return Destination{Restic: location}, err
}

// WithKeys returns the destination with the password and the variables from two files, either of which may be "".
// Whatever the files do not set is taken from a resource of this node that has the same repository.
func (p Destination) WithKeys(passwordFile, envFile string) (_ Destination, err error) {
	if p.Restic == "" && passwordFile+envFile != "" {
		return p, errors.New("only a destination that begins with restic: has a password and keys. Leave out --password-file and --env-file, and know that a folder is not encrypted")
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
	if keys, err = readKeys(keys, p.Restic, passwordFile, envFile); err != nil {
		return p, err
	}
	if !hasPassword(keys) {
		return p, fmt.Errorf("this node has no password for %s. Add --password-file, and --env-file if the store has keys. Only root has those that the nodes remember", p)
	}
	p.Keys = &keys
	return p, nil
}

// repository returns the restic engine for p, which must be a repository. alive, which may be nil, is called while
// restic makes progress.
func (p Destination) repository(stderr io.Writer, alive func()) (*restic.Repository, error) {
	p, err := p.WithKeys("", "")
	if err != nil {
		return nil, err
	}
	location := p.Restic
	if host := p.Keys.Host; host != "" && !remote.IsThisMachine(host) {
		// The repository is a path on another host. Use sftp unless the same path has a repository here too.
		if _, err := os.Stat(filepath.Join(location, "config")); err != nil {
			location = "sftp:" + host + ":" + location
		}
	}
	return &restic.Repository{Location: location, Password: p.Keys.Password, Env: p.Keys.Env, Memory: p.memory(), Alive: alive, Stderr: stderr,
		IsUnattended: p.isUnattended}, nil
}
