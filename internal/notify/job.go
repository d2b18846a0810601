package notify

import (
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"

	"github.com/urbd/urbd/internal/notify/notifyfile"
	"github.com/urbd/urbd/internal/notify/sender"
	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/internal/remote"
)

// This file is the command's side of "urbdadm notify". It asks an agent on each node to show, install, test or remove
// the settings that say where alerts ("messages") go.

// A Job is one command on all nodes.
type Job struct {
	Hosts    []string
	DryRun   bool
	Out, Err io.Writer

	nodes []*node
}

type node struct {
	*remote.Session
	reply // The last one.
}

func (n *node) ask(q request) error {
	// An agent of 0.6 would silently drop these settings.
	if s := q.Settings; s != nil && (s.Format != "" || s.Proxy != "") && n.Level <= release.Level06 {
		return fmt.Errorf("%s runs urbd %v, which knows neither --format nor --proxy-file. Install %v there", n.Host, n.Level, release.Current)
	}
	n.reply = reply{}
	return n.Ask(q, &n.reply)
}

func (j *Job) reach(host string) error {
	s, err := remote.Open(host, remote.Notify, j.Err)
	if err != nil {
		return err
	}
	n := &node{Session: s}
	if err := n.ask(request{Do: stepStatus}); err != nil {
		_ = s.Close() // err says more.
		return err
	}
	j.nodes = append(j.nodes, n)
	return nil
}

func (j *Job) close() {
	for _, n := range j.nodes {
		_ = n.Close() // Each step has had its answer.
	}
}

// Set replaces the settings of all nodes. It changes none unless all could send.
func (j *Job) Set(s *notifyfile.Settings) error {
	defer j.close()
	if err := remote.ReachAll(j.Hosts, j.reach); err != nil {
		return err
	}
	for _, n := range j.nodes {
		if err := n.ask(request{Do: stepCheck, Settings: s}); err != nil {
			return remote.Unchanged(err)
		}
	}
	if err := j.change(request{Do: stepInstall, Settings: s}); err != nil || j.DryRun {
		return err
	}
	fmt.Fprint(j.Out, sender.DescribeURL(s))
	fmt.Fprintln(j.Out, "'urbdadm notify test' has each node send a test.")
	return nil
}

// Remove switches the messages of all nodes off.
func (j *Job) Remove() error {
	defer j.close()
	if err := remote.ReachAll(j.Hosts, j.reach); err != nil {
		return err
	}
	return j.change(request{Do: stepRemove})
}

func (j *Job) change(q request) error {
	for _, n := range j.nodes {
		if j.DryRun {
			fmt.Fprintf(j.Out, "%s would send %s.\n", n.Host, sender.Describe(q.Settings))
			continue
		}
		before := n.Settings
		if err := n.ask(q); err != nil {
			return fmt.Errorf("%w. Repeat the command when that is fixed", err)
		}
		fmt.Fprintf(j.Out, "%s sends %s.\n", n.Host, sender.Describe(q.Settings))
		if before != nil && sender.Describe(before) != sender.Describe(q.Settings) {
			fmt.Fprintf(j.Out, "  So far it has sent %s.\n", sender.Describe(before))
		}
	}
	return nil
}

// onEach calls do for each node that can be reached, and prints that node's problems. do reports whether all is well.
func (j *Job) onEach(do func(*node) bool) (isWell bool) {
	defer j.close()
	isWell = true
	for _, host := range j.Hosts {
		if err := j.reach(host); err != nil {
			fmt.Fprintf(j.Out, "%v.\n", err)
			isWell = false
			continue
		}
		n := j.nodes[len(j.nodes)-1]
		isWell = do(n) && isWell
		for _, text := range n.Problems {
			fmt.Fprintf(j.Out, "  %s\n", text)
		}
	}
	return isWell
}

// Show prints what each node sends.
func (j *Job) Show() error {
	isWell := j.onEach(func(n *node) bool {
		fmt.Fprintf(j.Out, "%s sends %s.\n", n.Host, sender.Describe(n.Settings))
		return len(n.Problems) == 0
	})
	switch {
	case slices.ContainsFunc(j.nodes, func(n *node) bool { return !reflect.DeepEqual(n.Settings, j.nodes[0].Settings) }):
		return errors.New("the nodes have different settings. Repeat 'urbdadm notify' with all its options")
	case !isWell:
		return errors.New("not all nodes are known to send their messages. Correct what is listed above")
	case j.nodes[0].Settings == nil:
		fmt.Fprintln(j.Out, "'urbdadm help notify' says how to set them up.")
	}
	fmt.Fprint(j.Out, sender.DescribeURL(j.nodes[0].Settings))
	return nil
}

// Test has the unit of each node send a test message on each of its channels.
func (j *Job) Test() error {
	var advice string
	isWell := j.onEach(func(n *node) bool {
		if n.Settings == nil {
			fmt.Fprintf(j.Out, "%s sends no messages. Run 'urbdadm notify' with --mail, --url-file or --program.\n", n.Host)
			return false
		}
		if j.DryRun {
			fmt.Fprintf(j.Out, "%s would test its %s.\n", n.Host, sender.Describe(n.Settings))
			return true
		}
		if err := n.ask(request{Do: stepTest}); err != nil {
			fmt.Fprintf(j.Out, "%v.\n", err)
			return false
		}
		if n.Level <= release.Level06 {
			fmt.Fprintf(j.Out, "%s runs urbd %v, which sends the test from a login. Its unit may fail where the test succeeds.\n", n.Host, n.Level)
		}
		isWell := true
		for i, w := range sender.Channels(n.Settings) {
			if i < len(n.Failures) && n.Failures[i] != "" {
				fmt.Fprintf(j.Out, "%s could not send a test %s: %s.\n", n.Host, w.Name, n.Failures[i])
				isWell, advice = false, sender.ProxyAdvice(n.Settings)
			} else {
				fmt.Fprintf(j.Out, "%s has sent a test %s.\n", n.Host, w.Name)
			}
		}
		return isWell
	})
	if advice != "" {
		fmt.Fprintln(j.Out, advice)
	}
	if !isWell {
		return errors.New("the test has failed. Correct what is listed above, and repeat it")
	}
	return nil
}

// Spread finds the settings on any of j.Hosts, and copies them to each node in staying that has none. A node gets them
// even if it lacks sendmail or the program, so that its health reports this until it is fixed.
func (j *Job) Spread(staying []string) (err error) {
	defer j.close()
	for _, host := range j.Hosts {
		err = errors.Join(err, j.reach(host))
	}
	i := slices.IndexFunc(j.nodes, func(n *node) bool { return n.Settings != nil })
	if i < 0 {
		return err
	}
	s := j.nodes[i].Settings
	for _, n := range j.nodes {
		if n.Settings != nil || !slices.Contains(staying, n.Host) {
			continue
		}
		failure := n.ask(request{Do: stepInstall, Settings: s})
		if failure == nil {
			fmt.Fprintf(j.Out, "%s has got the settings for %s.\n", n.Host, sender.Describe(s))
			failure = n.ask(request{Do: stepCheck, Settings: s})
		}
		err = errors.Join(err, failure)
	}
	return err
}
