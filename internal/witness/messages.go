package witness

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/notify/alerts"
	"github.com/urbd/urbd/internal/notify/notifyfile"
	"github.com/urbd/urbd/internal/notify/sender"
	"github.com/urbd/urbd/internal/pause"
)

// This file implements "urbd witness notify", which sends alerts by mail or to a URL. The witness reports what no
// server can: that its own folder fails, and that all servers of a site, the resources that share one token, are gone.

func (f Folder) settingsPath() string    { return filepath.Join(string(f), "notify.json") }
func (f Folder) notifyStatePath() string { return filepath.Join(string(f), "notify-book.json") }

func machineName() string {
	name, _ := os.Hostname() // Linux always has one.
	return name
}

// addNotifyOptions has the flags collect their values in o.
func addNotifyOptions(f *flag.FlagSet, o notifyfile.Options) {
	add := func(name, help string) {
		f.Func(name, help, func(value string) error { o[name] = append(o[name], value); return nil })
	}
	add("mail", "With notify, send mail to this `address` through sendmail. It may be repeated.")
	add("url-file", "With notify, post to the URL in this `file`, or with - to the one on standard input.")
	add("format", "With notify, post this `format`: "+notifyfile.FormatNames()+". The default follows from the URL.")
	add("proxy-file", "With notify, reach the URL through the proxy in this `file`, or with - through the one on standard input.")
	add("program", "With notify, run the program with this whole `path`, with JSON on its standard input.")
}

// notify returns what the command does with the words after "notify". The file of the URL is read now, by the user who has
// typed the command, and the rest is done as the owner of the folder.
func (c *Command) notify(words []string) (run func() error, _ error) {
	switch {
	case c.notifyOptions.AreGiven() && len(words) == 0:
		s, err := c.notifyOptions.Settings(os.Stdin)
		return func() error { return c.setMessages(s) }, err
	case c.notifyOptions.AreGiven():
	case len(words) == 0:
		return c.showMessages, nil
	case slices.Equal(words, []string{"test"}):
		return c.testMessages, nil
	case slices.Equal(words, []string{"off"}):
		return func() error { return cmp.Or(atomicfile.Remove(c.folder.settingsPath()), c.showMessages()) }, nil
	}
	return nil, errors.New("'urbd witness notify' takes test, or off, or its options. Nothing was done")
}

func (c *Command) setMessages(s *notifyfile.Settings) error {
	for _, w := range sender.Channels(s) {
		if err := w.Check(); err != nil {
			return fmt.Errorf("messages %s cannot be sent: %w. Nothing was done", w.Name, err)
		}
	}
	if err := notifyfile.Write(c.folder.settingsPath(), s); err != nil {
		return err
	}
	fmt.Fprintln(c.Err, "A witness that runs sends a test within a minute, if these settings are new to it. If none arrives, read its log.")
	return c.showMessages()
}

func (c *Command) showMessages() error {
	s, err := notifyfile.Read(c.folder.settingsPath())
	if err != nil {
		return err
	}
	fmt.Fprintf(c.Out, "The witness sends %s.\n%s", sender.Describe(s), sender.DescribeURL(s))
	t := &sender.Sender{}
	t.Load(c.folder.notifyStatePath())
	for _, failure := range t.Failures(sender.Channels(s)) {
		err = errors.Join(err, errors.New(failure))
	}
	return err
}

// testMessages has the running witness send the test, because its unit allows less than an administrator's shell.
func (c *Command) testMessages() error {
	s, err := notifyfile.Read(c.folder.settingsPath())
	if s == nil {
		return cmp.Or(err, errors.New("the witness sends no messages. Run 'urbd witness notify' with --mail, --url-file or --program"))
	}
	reply, err := c.folder.askWitness(adminRequest{SendTest: true}, sender.TestTimeout)
	if err != nil {
		return fmt.Errorf("no test was sent, because the witness does not answer (%w). Start it, or restart it if it is of an earlier release", err)
	}
	if !reflect.DeepEqual(reply.Test.Settings, s) {
		return errors.New("the witness cannot read these settings, and so does not use them. Its log says why")
	}
	for i, w := range sender.Channels(s) {
		if failure := reply.Test.Failures[i]; failure != "" {
			err = errors.Join(err, fmt.Errorf("a test could not be sent %s: %s", w.Name, failure))
		} else {
			fmt.Fprintf(c.Out, "A test was sent %s.\n", w.Name)
		}
	}
	if advice := sender.ProxyAdvice(s); err != nil && advice != "" {
		fmt.Fprintln(c.Err, advice)
	}
	return err
}

// notifyConfig is what the messages need from the folder.
type notifyConfig struct {
	settings *notifyfile.Settings
	sites    []siteEntry
}

// readNotifyConfig reloads the notifyConfig. It keeps the previous one while the folder fails, because that failure has
// to be reported.
func (w *Witness) readNotifyConfig() {
	s, err := notifyfile.Read(w.Folder.settingsPath())
	if err != nil {
		w.sampledLog.Error().Err(err).Msg("the settings of the messages cannot be read")
	} else if _, err := os.Stat(w.Folder.sitesPath()); s == nil && err == nil {
		w.notifyConfig.Store(&notifyConfig{})
	} else if sites, err := w.Folder.sites(); s != nil && err == nil {
		w.notifyConfig.Store(&notifyConfig{s, sites})
	}
}

// sendMessages runs for as long as the witness lives. Another goroutine reads the folder, which may hang.
func (w *Witness) sendMessages() {
	t := &sender.Sender{Node: machineName(), Period: cmp.Or(w.MessagePeriod, sender.DefaultPeriod), Path: w.Folder.notifyStatePath(), Log: w.Log}
	t.Load(t.Path)
	w.readNotifyConfig()
	before := w.notifyConfig.Load().settings
	w.tasks.Go(func() {
		for pause.For(w.ctx, t.Period) == nil {
			w.readNotifyConfig()
		}
	})
	for pause.For(w.ctx, t.Period) == nil { // The first pause lets the servers connect.
		a := w.notifyConfig.Load()
		channels := sender.Channels(a.settings)
		if a.settings != nil || before != nil {
			t.Round(w.ctx, channels, w.poll(a.sites))
		}
		if !reflect.DeepEqual(a.settings, before) {
			w.announce(a.settings)
		}
		before = a.settings
	}
}

// announce sends a test message with new settings.
func (w *Witness) announce(s *notifyfile.Settings) {
	channels := sender.Channels(s)
	for i, failure := range sender.SendTest(w.ctx, machineName(), s).Failures {
		if failure != "" {
			w.Log.Error().Str("error", failure).Msg("a test could not be sent " + channels[i].Name)
		}
	}
}

// poll returns the witness's findings. It takes no lock that is held during disk I/O.
func (w *Witness) poll(sites []siteEntry) (poll alerts.Poll) {
	if why := w.FolderTrouble(); why != "" {
		poll.Hides = func(alerts.Details) bool { return true } // If the folder is lost, the state of its sites is unknown.
		poll.Observations = append(poll.Observations, alerts.Observation{Topic: "witness-folder", Level: alerts.Warning, Details: alerts.Details{Kind: "witness-folder",
			Reason: "The folder of the witness cannot take a vote: " + why + ".", Risk: "No pair can fail over by this witness.",
			Next: "Make the folder writable, with room to spare. If its files are lost, make new tokens, and give them to 'urbdadm apply --witness'."}})
	}
	for _, e := range sites {
		if s := w.site(e.token.Site()); s != nil && s.isDark() {
			poll.Observations = append(poll.Observations, alerts.Observation{Topic: "site-dark " + e.Name, Level: alerts.Critical, Details: alerts.Details{Kind: "site-dark", About: e.Name,
				Reason: "No server of the site " + e.Name + " is connected to the witness.",
				Risk:   "The site may have lost its power or its uplink, and then cannot tell you so itself.",
				Next:   "Check the site, and the network of the witness. If the site is gone for good, run: urbd witness revoke " + e.Name}})
		}
	}
	return poll
}

// isDark reports whether the site has resources, and none of them has a link.
func (s *site) isDark() bool {
	resources := s.allResources()
	return len(resources) > 0 && !slices.ContainsFunc(resources, func(r *resource) bool { return len(r.linkSummary.Load().linked) > 0 })
}
