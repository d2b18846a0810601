package witness

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/notify/notifyfile"
	"github.com/urbd/urbd/internal/witness/link"
)

// This file is the command line of "urbd witness". Without a verb it runs the witness, the service that gives pairs of
// servers a third vote. The verbs manage its sites, each of which is the set of resources that share one token. They
// edit the witness's folder, and a running witness follows the change.

const usage = `Usage: urbd witness [options]
       urbd witness token SITE [--state DIR]
       urbd witness revoke SITE [--state DIR]
       urbd witness call SITE [HOST:PORT ...] [--state DIR]
       urbd witness list [--state DIR]
       urbd witness notify [test|off] [options]

A witness is the third vote for pairs of servers. It needs one port and one
folder, and never sees their data. At its first start it prints the token of
the site "default", which 'urbdadm init' and 'urbdadm apply' take.

These commands work whether the witness runs or not, except for "notify test":
  token    prints the token of a site, and makes the site if it is new
  revoke   removes a site with its token and its votes
  call     has the witness dial these servers of a site, which cannot dial it
  list     shows the sites and their resources
  notify   has the witness tell when a site goes dark or its folder fails

Never restore the folder from a backup. Replace a witness that has lost it.

Example:
  far$   urbd witness
  alpha# urbdadm apply demo --witness far:7788 --token TOKEN

Options:
`

// systemFolder is the folder of a witness that is a service of the system, or runs in a container.
const systemFolder = "/var/lib/urbd-witness"

// firstSite is the name of the site that a new witness makes by itself.
const firstSite = "default"

// A Command is "urbd witness".
type Command struct {
	Out, Err io.Writer
	// NewLog makes the log for the values of --log-format and --log-level.
	NewLog func(format, level string) (zerolog.Logger, error)
	// Ready is called when the witness answers.
	Ready func()

	folder                      Folder
	listen, logFormat, logLevel string
	siteLimit                   int
	notifyOptions               notifyfile.Options
	isFolderNamed               bool
}

// Run does what the arguments say. A witness runs until ctx ends.
func (c *Command) Run(ctx context.Context, args []string) error {
	words, err := c.parse(args)
	if err != nil {
		return err
	}
	if c.notifyOptions.AreGiven() && (len(words) == 0 || words[0] != "notify") {
		return errors.New("--mail, --url-file, --format, --proxy-file and --program belong to 'urbd witness notify'. Nothing was done")
	}
	if len(words) == 0 {
		return c.serve(ctx)
	}
	return c.runVerb(words)
}

func (c *Command) runVerb(words []string) error {
	var run func() error
	switch verb, n := words[0], len(words); {
	case verb == "token" && n == 2:
		run = func() error { return c.printToken(words[1], "") }
	case verb == "revoke" && n == 2:
		run = func() error { return c.revoke(words[1]) }
	case verb == "call" && n >= 2:
		run = func() error { return c.folder.SetCalls(words[1], words[2:]) }
	case verb == "list" && n == 1:
		run = c.list
	case verb == "notify":
		var err error
		if run, err = c.notify(words[1:]); err != nil {
			return err
		}
	case verb == "token" || verb == "revoke" || verb == "call":
		return fmt.Errorf("'urbd witness %s' takes the name of one site, such as %s. Nothing was done", verb, firstSite)
	default:
		return fmt.Errorf("%q is no command of the witness. Nothing was done. 'urbd witness --help' lists the commands", strings.Join(words, " "))
	}
	// Only a start makes a folder that nobody has named. A token in a second folder would be known to no witness.
	if _, err := c.folder.sites(); errors.Is(err, fs.ErrNotExist) && (words[0] != "token" || !c.isFolderNamed && !exists(string(c.folder))) {
		return fmt.Errorf("%s is not the folder of a witness. Nothing was done. Start the witness first. If it runs, "+
			"give this command as the user who has started it, or name its folder with --state", c.folder)
	}
	if err := c.actAsOwner(); err != nil {
		return err
	}
	return run()
}

// parse takes the options, wherever they stand, and returns the other words.
func (c *Command) parse(args []string) (words []string, err error) {
	f := flag.NewFlagSet("urbd witness", flag.ContinueOnError)
	f.SetOutput(io.Discard)
	state := f.String("state", "", "The witness keeps its tokens and votes in this `folder`. The default is "+systemFolder+
		".\nA user who is not root has ~/.local/state/urbd-witness, if that exists or the other one does not.")
	f.StringVar(&c.listen, "listen", ":"+link.DefaultPort, "Listen at this `address`, which is [HOST]:PORT or a port.")
	f.IntVar(&c.siteLimit, "site-limit", DefaultSiteLimit, "A site may have this `number` of volumes.")
	f.StringVar(&c.logFormat, "log-format", "console", "Write the log as json, or as console for people to read.")
	f.StringVar(&c.logLevel, "log-level", "info", "Log from this level on: debug, info, warn or error.")
	c.notifyOptions = notifyfile.Options{}
	addNotifyOptions(f, c.notifyOptions)
	for err = f.Parse(args); err == nil && f.NArg() > 0; err = f.Parse(f.Args()[1:]) {
		words = append(words, f.Arg(0))
	}
	switch {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprint(c.Out, usage)
		f.SetOutput(c.Out)
		f.PrintDefaults()
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("%w. Nothing was done. 'urbd witness --help' lists the options", err)
	case c.siteLimit < 1 || c.siteLimit > 1e6:
		return nil, errors.New("--site-limit takes a number from 1 to 1000000")
	}
	if _, err := strconv.Atoi(c.listen); err == nil {
		c.listen = ":" + c.listen
	}
	folder, err := filepath.Abs(cmp.Or(*state, defaultFolder(systemFolder, usersFolder())))
	c.folder, c.isFolderNamed = Folder(folder), *state != ""
	return words, err
}

// defaultFolder chooses between the system's folder and the user's, which may be "". A user's witness keeps its folder
// when that of the system appears later.
func defaultFolder(systems, users string) string {
	if users != "" && (exists(users) || !exists(systems)) {
		return users
	}
	return systems
}

func exists(name string) bool {
	_, err := os.Lstat(name)
	return err == nil
}

// usersFolder returns "" for root, and for a user without a home.
func usersFolder() string {
	home, err := os.UserHomeDir()
	if os.Geteuid() == 0 || err != nil {
		return ""
	}
	return filepath.Join(cmp.Or(os.Getenv("XDG_STATE_HOME"), filepath.Join(home, ".local", "state")), "urbd-witness")
}

// actAsOwner has root become the owner of the folder, so that it leaves no file there which the witness cannot use.
func (c *Command) actAsOwner() error {
	var folder unix.Stat_t
	if os.Geteuid() != 0 || unix.Stat(string(c.folder), &folder) != nil || folder.Uid == 0 {
		return nil
	}
	if syscall.Setgroups(nil) != nil {
		return nil // In a container, root may lack the right to become another user.
	}
	if err := os.Chdir(string(c.folder)); err != nil {
		return err
	}
	// Under systemd's DynamicUser the owner cannot pass through the folders above.
	c.folder = "."
	if err := cmp.Or(syscall.Setgid(int(folder.Gid)), syscall.Setuid(int(folder.Uid))); err != nil {
		return fmt.Errorf("become user %d, who owns the folder: %w", folder.Uid, err)
	}
	return nil
}

func (c *Command) serve(ctx context.Context) error {
	log, err := c.NewLog(c.logFormat, c.logLevel)
	if err != nil {
		return err
	}
	ln, err := (&net.ListenConfig{KeepAlive: -1}).Listen(ctx, "tcp", c.listen)
	if err != nil {
		return fmt.Errorf("%w. Choose another address with --listen", err)
	}
	defer ln.Close()
	shown := string(c.folder)
	if err := c.actAsOwner(); err != nil {
		return err
	}
	w, err := Open(Config{Folder: c.folder, SiteLimit: c.siteLimit, Log: log})
	if err != nil {
		return err
	}
	defer w.Close()
	if _, err := c.folder.sites(); errors.Is(err, fs.ErrNotExist) {
		if err := c.printToken(firstSite, "token: "); err != nil {
			return err
		}
	}
	log.Info().Stringer("address", ln.Addr()).Str("folder", shown).Msg("the witness is ready. 'urbd witness token SITE' prints the token of a site")
	c.Ready()
	w.Serve(ctx, ln)
	return nil
}

func (c *Command) printToken(site, label string) error {
	t, err := c.folder.Token(site)
	if err == nil {
		_, err = fmt.Fprintln(c.Out, label+t.String())
	}
	return err
}

func (c *Command) revoke(site string) error {
	err := c.folder.Revoke(site)
	if err == nil {
		fmt.Fprintf(c.Err, "The token of %s is revoked. Its resources have no witness until 'urbdadm apply --witness' gives them one.\n", site)
	}
	return err
}
