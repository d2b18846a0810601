package restic

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

// The script stands in for restic, because a real lock cannot be given the process number of a chosen process. Its "unlock" does
// what restic's does: it sends SIGHUP to the process of a young lock of this host.
const resticWithALock = `#!/bin/sh
cd "${0%/*}"
case $1 in
list) echo 0123abcd;;
cat) cat lock;;
unlock) if [ -z "$PROBED" ] || ! kill -HUP $PROBED; then rm lock; fi;;
*) [ ! -e lock ] || { printf 'repository is already locked exclusively by PID 7 on gone by root\nlock was created at 2027-01-01 10:00:00' >&2; exit 1; };;
esac
`

func TestStaleLockIsRemovedWithoutASignal(t *testing.T) {
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		host                         string
		age                          time.Duration
		hasEnded, isProbed, isLocked bool
	}{
		"another process has the number": {host: host, isProbed: true, isLocked: true},
		"the lock is from the future":    {host: host, age: -time.Hour, isProbed: true, isLocked: true},
		"no process has the number":      {host: host, hasEnded: true},
		"the lock is old":                {host: host, age: time.Hour},
		"another host has an old lock":   {host: "gone", age: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			bystander, dir := exec.Command("sleep", "600"), t.TempDir()
			if err := bystander.Start(); err != nil {
				t.Fatal(err)
			}
			end := func() { bystander.Process.Kill(); bystander.Wait() }
			if c.hasEnded {
				end()
			}
			lock := fmt.Appendf(nil, `{"time":%q,"hostname":%q,"pid":%d}`, time.Now().Add(-c.age).Format(time.RFC3339), c.host, bystander.Process.Pid)
			if err := errors.Join(os.WriteFile(dir+"/lock", lock, 0o600), os.WriteFile(dir+"/restic", []byte(resticWithALock), 0o700)); err != nil {
				t.Fatal(err)
			}
			t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
			r := &Repository{}
			if c.isProbed {
				r.Env = []string{fmt.Sprint("PROBED=", bystander.Process.Pid)}
			}
			_, err := r.output(t.Context(), "prune")
			end()
			if signal := bystander.ProcessState.Sys().(syscall.WaitStatus).Signal(); signal != syscall.SIGKILL {
				t.Errorf("the other process has got the signal %v", signal)
			}
			if c.isLocked != (err != nil) || c.isLocked && !strings.Contains(err.Error(), "'restic unlock --remove-all' on any machine") {
				t.Errorf("the run has ended with: %v", err)
			}
		})
	}
}
