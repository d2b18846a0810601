package backup

import (
	"encoding/base64"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/urbd/urbd/internal/backup/envfile"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/pattern"
)

// This file reads the files of --password-file and --env-file, in the forms in which users of restic have them. The
// result is a farcopy.Keys: the repository's password, and the environment variables that give access to its storage.

// ownVariable matches the variables that name a repository or its password, also the second repository of "restic copy". They are
// not passed on to restic as they stand.
var ownVariable = pattern.Lazy(`^RESTIC_(REPOSITORY|PASSWORD|FROM_|KEY_HINT2)`)

// commandSetting begins the entry of farcopy.Keys.Env that has restic run a command for the password. restic prefers it to the password.
const commandSetting = "RESTIC_PASSWORD_COMMAND="

func isCommandSetting(setting string) bool { return strings.HasPrefix(setting, commandSetting) }

func hasPassword(keys farcopy.Keys) bool {
	return keys.Password != "" || slices.ContainsFunc(keys.Env, isCommandSetting)
}

// readKeys returns keys, updated from passwordFile and envFile, either of which may be "". As in restic, an option
// overrides a variable, so location and passwordFile override the repository and the password that envFile names.
func readKeys(keys farcopy.Keys, location, passwordFile, envFile string) (_ farcopy.Keys, err error) {
	password := farcopy.Keys{Password: keys.Password}
	if i := slices.IndexFunc(keys.Env, isCommandSetting); i >= 0 {
		password.Env = []string{keys.Env[i]}
	}
	env := slices.DeleteFunc(slices.Clone(keys.Env), isCommandSetting)
	var variables []envfile.Variable
	if envFile != "" {
		if variables, err = envfile.Read(envFile); err != nil {
			return keys, err
		}
		if env, err = storeSettings(variables, envFile); err != nil {
			return keys, err
		}
		env = append(env, restLogin(find(variables, "RESTIC_REPOSITORY").Value, location)...)
	}
	switch v := find(variables, "RESTIC_PASSWORD_COMMAND", "RESTIC_PASSWORD_FILE", "RESTIC_PASSWORD"); {
	case passwordFile != "":
		password, err = readPassword(passwordFile)
	case v.Err != nil:
		err = v.Err
	case v.Name == "RESTIC_PASSWORD_COMMAND":
		password = farcopy.Keys{Env: []string{commandSetting + v.Value}}
	case v.Name == "RESTIC_PASSWORD_FILE":
		if password, err = readPassword(v.Value); err != nil {
			err = fmt.Errorf("RESTIC_PASSWORD_FILE in %s: %w", envFile, err)
		}
	case v.Name == "RESTIC_PASSWORD":
		password = keysOf(v.Value)
	}
	keys.Password, keys.Env = password.Password, slices.Concat(env, password.Env)
	return keys, err
}

// find returns the variable with the first of some names that is not empty, or one without a name.
func find(variables []envfile.Variable, names ...string) envfile.Variable {
	for _, name := range names {
		for _, v := range variables {
			if v.Name == name && (v.Value != "" || v.Err != nil) {
				return v
			}
		}
	}
	return envfile.Variable{}
}

// storeSettings returns the variables that restic gets as they stand, as NAME=VALUE.
func storeSettings(variables []envfile.Variable, path string) (env []string, _ error) {
	for _, v := range variables {
		switch {
		case ownVariable().MatchString(v.Name):
		case v.Err != nil:
			return nil, v.Err
		case !isPlainText(v.Value):
			return nil, fmt.Errorf("the value of %s in %s is no text in UTF-8. Save the file as UTF-8", v.Name, path)
		default:
			env = append(env, v.Name+"="+v.Value)
		}
	}
	return env, nil
}

// restLogin returns the login in the URL of a REST repository, if location is on the same server. A destination cannot have a login.
func restLogin(repository, location string) []string {
	parse := func(text string) *url.URL {
		address, isREST := strings.CutPrefix(text, "rest:")
		if u, err := url.Parse(address); isREST && err == nil {
			return u
		}
		return &url.URL{}
	}
	named, wanted := parse(repository), parse(location)
	password, _ := named.User.Password()
	isSameUser := wanted.User == nil || wanted.User.Username() == named.User.Username()
	if password == "" || named.Scheme != wanted.Scheme || named.Host != wanted.Host || !isSameUser {
		return nil
	}
	return []string{"RESTIC_REST_USERNAME=" + named.User.Username(), "RESTIC_REST_PASSWORD=" + password}
}

// readPassword reads a file in the same way as restic does.
func readPassword(path string) (farcopy.Keys, error) {
	text, err := envfile.ReadSecret(path)
	if text = strings.TrimSpace(text); err == nil && text == "" {
		err = fmt.Errorf("%s is empty. Write the password into it", path)
	}
	return keysOf(text), err
}

// keysOf returns the keys for a password of any bytes. JSON has only UTF-8, and an environment has no NUL. So a password with other
// bytes is kept in base64, beside a command that decodes it for restic. A node of any release can store and use such keys.
func keysOf(password string) farcopy.Keys {
	if isPlainText(password) {
		return farcopy.Keys{Password: password}
	}
	return farcopy.Keys{Password: base64.StdEncoding.EncodeToString([]byte(password)), Env: []string{commandSetting + `sh -c 'echo $RESTIC_PASSWORD | base64 -d'`}}
}

func isPlainText(text string) bool { return utf8.ValidString(text) && !strings.Contains(text, "\x00") }
