package verb

import "github.com/urbd/urbd/internal/cli/getopt"

// KeyOptions are the options of every verb that takes a backup destination.
var KeyOptions = []Option{
	{Name: "password-file", Arg: getopt.Required, Help: "Open the destination restic:REPOSITORY with the password in this FILE. The nodes remember it for scheduled backups and for snapshots."},
	{Name: "env-file", Arg: getopt.Required, Help: "Give restic the variables in this FILE, as lines of NAME=VALUE. They hold the keys of a store, such as AWS_ACCESS_KEY_ID, and may name the password. The file is read, not run."},
}

// KeyFiles returns the values of KeyOptions.
func (o Options) KeyFiles() (password, env string) {
	return o.First("password-file"), o.First("env-file")
}

// WithKeys returns modes that all take KeyOptions too.
func (modes Modes) WithKeys() Modes {
	with := Modes{}
	for mode, options := range modes {
		with[mode] = append([]string{"password-file", "env-file"}, options...)
	}
	return with
}
