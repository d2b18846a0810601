package adm

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/cli/getopt"
)

// toolsThatLog is fakeTools for urbdadm under both of its names. It returns their folder, and a function that
// returns the calls since it was last called, without those that only read the configuration of the daemon.
func toolsThatLog(t *testing.T) (dir string, calls func() string) {
	t.Setenv("__DRBD_NODE__", "alpha")
	ownRunDir(t)
	argv0, log := fakeTools(t, "")
	dir = filepath.Dir(argv0)
	for _, tool := range []string{"setup", "meta"} {
		if err := os.Symlink("urbd"+tool, filepath.Join(dir, "drbd"+tool)); err != nil {
			t.Fatal(err)
		}
	}
	return dir, func() string {
		defer os.Remove(log)
		lines := slices.Collect(strings.Lines(logged(t, log)))
		return strings.Join(slices.DeleteFunc(lines, func(line string) bool { return strings.Contains(line, "setup show ") }), "")
	}
}

// mistakesFor returns command lines of cmd that have one good argument and one bad one.
func mistakesFor(cmd *command) (lines []string) {
	good := cmd.name + " r0"
	if cmd.scope == scopeOneVolume {
		good += "/0"
	}
	for _, bad := range []string{"beta", "150M", "nosuch", "r1/7", "r1:nosuch", "minor-99", "--nosuch"} {
		lines = append(lines, good+" "+bad, cmd.name+" all "+bad)
	}
	if !cmd.lowerToolChecksWords() {
		lines = append(lines, "-- --nosuch "+good, "-- beta "+good)
	}
	for _, o := range cmd.options() {
		if o.arg == getopt.Optional && o.name != "color" || slices.Contains([]string{"size", "quorum", "protocol", "al-extents", "sync-from-peer-node-id"}, o.name) {
			lines = append(lines, good+" --"+o.name+"=perhaps")
		}
	}
	return lines
}

// No command takes a step if one of its arguments is wrong. As drbdadm, only the commands that are listed here do.
func TestEveryCommandChecksItsArgumentsFirst(t *testing.T) {
	goOnAsDRBD := strings.Fields(`up attach connect new-resource new-minor new-peer new-path resume-sync
		status role peer-role cstate dstate get-gi show-gi dump dump-xml dump-md dump-superblock wait-connect wait-sync wait-con-int`)
	dir, calls := toolsThatLog(t)
	for i := range commands {
		cmd := &commands[i]
		if cmd.noConfig || cmd.name == "help" || cmd.name == "hidden-commands" {
			continue // TestCommandsWithoutConfigurationCheckTheirArguments has these.
		}
		for _, name := range []string{"urbdadm", "drbdadm"} {
			if name == "drbdadm" && (slices.Contains(goOnAsDRBD, cmd.name) || cmd.class == classShell) {
				continue
			}
			for _, line := range mistakesFor(cmd) {
				out, stderr, code := run(filepath.Join(dir, name), strings.Fields(line)...)
				if ran := calls(); code == 0 || ran != "" || out != "" || name == "urbdadm" && !strings.Contains(stderr, "Nothing was done.") {
					t.Errorf("%s %s: exit code %d, ran\n%sand printed\n%s%s", name, line, code, ran, out, stderr)
				}
			}
		}
	}
}

func TestCommandsWithoutConfigurationCheckTheirArguments(t *testing.T) {
	dir, calls := toolsThatLog(t)
	for _, cmd := range commands {
		if !cmd.noConfig && cmd.name != "hidden-commands" {
			continue
		}
		for _, line := range []string{cmd.name + " r0/7", cmd.name + " r0:nosuch", cmd.name + " all nosuch beta", "-- beta " + cmd.name} {
			out, stderr, code := run(filepath.Join(dir, "urbdadm"), strings.Fields(line)...)
			if ran := calls(); code == 0 || ran != "" || out != "" || !strings.Contains(stderr, "Nothing was done.") {
				t.Errorf("%s: exit code %d, ran\n%sand printed\n%s%s", line, code, ran, out, stderr)
			}
		}
	}
}

func TestRefusalSaysWhatWasMeant(t *testing.T) {
	dir, calls := toolsThatLog(t)
	for line, want := range map[string]string{
		"invalidate r0 beta":                            "urbdadm invalidate-remote r0:beta",
		"invalidate r0/1 beta":                          "urbdadm invalidate-remote r0:beta/1",
		"down r0 beta":                                  "run on beta: urbdadm down r0",
		"down beta r0":                                  "run on beta: urbdadm down r0",
		"down r0 alpha":                                 "alpha is this node",
		"disconnect r0 gamma":                           "urbdadm disconnect r0:gamma",
		"resize r0 150M":                                "urbdadm resize r0 --size=150M",
		"resize r0 150MiB":                              "urbdadm resize r0 --size=150M",
		"detach r0 1":                                   "urbdadm detach r0/1",
		"primary r0 force":                              "urbdadm primary r0 --force",
		"invalidate r0 --reset-bitmap no":               "--reset-bitmap=no",
		"resize r0 --size=1G --size=2G":                 "only once",
		"create-md r0 --max-peers=":                     "--max-peers=VALUE",
		"invalidate r0 --sync-from-peer-node-id=7":      "beta has 1",
		"invalidate r0:beta --sync-from-peer-node-id=2": "beta has 1",
		"new-current-uuid r0:beta/0":                    "urbdadm new-current-uuid r0/0",
		"-- --disc connect r0 nosuch":                   "The resources of this node are",
	} {
		_, stderr, code := run(filepath.Join(dir, "urbdadm"), strings.Fields(line)...)
		if ran := calls(); code == 0 || ran != "" || !strings.Contains(stderr, want) || !strings.Contains(stderr, "Nothing was done.") {
			t.Errorf("%s: exit code %d, ran\n%sand did not say %q:\n%s", line, code, ran, want, stderr)
		}
	}
}

// A volume without a disk is found out before the disk of another argument is touched.
func TestMissingDiskIsFoundFirst(t *testing.T) {
	dir, calls := toolsThatLog(t)
	t.Setenv("__DRBD_NODE__", "gamma")
	_, stderr, code := run(filepath.Join(dir, "drbdadm"), "invalidate", "r0/0", "r0/1")
	if ran := calls(); code != exitConfig || ran != "" {
		t.Errorf("exit code %d, ran\n%s%s", code, ran, stderr)
	}
}

func TestWhatScriptsRelyOn(t *testing.T) {
	dir, calls := toolsThatLog(t)
	for _, c := range []struct {
		line, ran string // ran is a part of the calls, or "" if there must be none.
		code      int
	}{
		{"up nosuch r1", "drbdsetup connect r1 0", 1},
		{"role r1 nosuch", "drbdsetup role r1", 1},
		{"down all r0", "drbdsetup down r1", 0},
		{"-- --overwrite-data-of-peer primary r0", "drbdsetup primary r0 --overwrite-data-of-peer", 0},
		{"-- -o primary r0", "drbdsetup primary r0 -o", 0},
		{"-- --assume-c --si 1G resize r1", "drbdsetup resize 3 --assume-clean --size=1G", 0},
		{"-- --set-defaults resource-options r1", "drbdsetup resource-options r1 --set-defaults", 0},
		{"-- --ignore-sanity-checks create-md r1", "create-md 1 --ignore-sanity-checks", 0},
		{"resize r0/0 -- --size 10G", "", 1}, // DRBD's tool takes the option for two unknown resources, and grows the volume.
		{"connect --discard-my-data r1 nosuch", "", 1},
		{"-- --discard-my-data up r1 nosuch", "", 1},
	} {
		_, stderr, code := run(filepath.Join(dir, "drbdadm"), strings.Fields(c.line)...)
		if ran := calls(); code != c.code || !strings.Contains(ran, c.ran) || c.ran == "" && ran != "" {
			t.Errorf("%s: exit code %d, ran\n%s%s", c.line, code, ran, stderr)
		}
	}
}
