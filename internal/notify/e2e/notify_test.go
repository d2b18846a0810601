package e2e

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/notify/sender"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestMain(m *testing.M) { native.Main(m) }

const (
	timeout = 90 * time.Second
	token   = "s3cr3t-t0ken"
	address = "127.0.0.1:8025"

	hasNoMessages = "if systemctl is-enabled urbd-notify || systemctl is-active urbd-notify || ls -R /etc/urbd.d /var/lib/urbd /run/urbd | grep notify; then exit 1; fi"
)

// An inbox is one HTTP server, which listens on the loopback of each machine.
type inbox struct {
	t       *testing.T
	refuses atomic.Bool

	mu  sync.Mutex
	got []string // Each alert, as "NODE: CHANGE KIND ABOUT", or else the subject.
}

func (b *inbox) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var m sender.Message
	if json.NewDecoder(r.Body).Decode(&m) != nil || r.URL.Path != "/"+token || b.refuses.Load() {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, i := range m.News {
		b.got = append(b.got, fmt.Sprintf("%s: %s %s %s", m.Node, i.Change, i.Kind, i.About))
	}
	if len(m.News) == 0 {
		b.got = append(b.got, m.Subject)
	}
}

func (b *inbox) listen(m *servicelab.Machine) {
	var ln net.Listener
	var err error
	if failed := m.Inside(func() { ln, err = net.Listen("tcp", address) }); failed != nil || err != nil {
		b.t.Fatal(failed, err)
	}
	server := &http.Server{Handler: b}
	go func() { _ = server.Serve(ln) }()
	b.t.Cleanup(func() { _ = server.Close() })
}

// with returns the alerts that have a text.
func (b *inbox) with(text string) []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(b.got), func(line string) bool { return !strings.Contains(line, text) })
}

func (b *inbox) await(text string) {
	b.t.Helper()
	lab.Eventually(b.t, timeout, text, func() error {
		if len(b.with(text)) == 0 {
			return fmt.Errorf("the inbox has %q", b.with(""))
		}
		return nil
	})
}

// says waits until a script has an exit code, and prints a text. The token must never be printed.
func says(t *testing.T, m *servicelab.Machine, script string, code int, want string) {
	t.Helper()
	lab.Eventually(t, timeout, m.Name+"# "+script, func() error {
		text, status := m.TrySh(script)
		if strings.Contains(text, token) {
			t.Fatalf("%s prints the token:\n%s", script, text)
		}
		if status != code || !strings.Contains(strings.Join(strings.Fields(text), " "), want) {
			return fmt.Errorf("exit status %d; want %d and %q in:\n%s", status, code, want, text)
		}
		return nil
	})
}

// awaitBook waits until the entry of a topic has a key, in the state file that a machine has in a folder.
func awaitBook(t *testing.T, m *servicelab.Machine, folder, topic, key string) {
	t.Helper()
	lab.Eventually(t, timeout, m.Name+": the book in "+folder, func() error {
		var book struct {
			Ledgers map[string]struct{ Entries map[string]map[string]any }
		}
		text, _ := os.ReadFile(m.Path(folder + "/notify-book.json"))
		err := json.Unmarshal(text, &book)
		for _, l := range book.Ledgers {
			if l.Entries[topic][key] != nil {
				return nil
			}
		}
		return fmt.Errorf("%q has no %q in %s (%v)", topic, key, text, err)
	})
}

//urbd:short
func TestMessages(t *testing.T) {
	native.NeedCell(t)
	all := servicelab.Install(t, lab.New(t, lab.Options{Nodes: []string{"alpha", "beta", "gamma"}, DiskMB: 16}), "../../..")
	alpha, beta, gamma, box := all[0], all[1], all[2], &inbox{t: t}
	all.Each(func(m *servicelab.Machine) {
		m.StandInForUblk("/srv/db")
		m.PutUnit("app.service", "[Service]\nExecStart=/bin/sleep infinity\n")
		m.PutUnit("urbd-notify.service.d/fast.conf", "[Service]\nExecStart=\nExecStart=/usr/bin/env urbdadm notifier --period 250ms\nEnvironment=PATH="+os.Getenv("PATH")+"\n")
		m.Put("/etc/hook", "http://"+address+"/"+token+"\n")
		m.Boot()
		box.listen(m)
	})
	alpha.Sh("urbdadm init demo alpha:/dev/sdb beta:/dev/sdb; urbdadm wait-sync demo")

	says(t, alpha, "urbdadm notify --url $(cat /etc/hook)", 1, "Write the URL into a file")
	alpha.Sh("cp /bin/true /run/page")
	says(t, alpha, "urbdadm notify --program /run/page", 1, "beta: messages to the program /run/page cannot be sent")
	says(t, alpha, "urbdadm notify --url-file /etc/hook --dry-run; urbdadm notify", 0, "alpha sends no messages")
	says(t, alpha, "urbdadm notify --url-file - </etc/hook", 0, "beta sends messages to the URL")
	says(t, beta, "systemctl disable --now urbd-notify; urbdadm health", 1, "This node sends no messages")
	says(t, alpha, "urbdadm notify --url-file /etc/hook; urbdadm notify test", 0, "beta has sent a test to the URL")
	if got := box.with("test"); !slices.Equal(got, []string{"urbd on alpha: test", "urbd on beta: test"}) {
		t.Errorf("the tests are %q", got)
	}
	says(t, beta, `text=$(urbdadm health --quiet); echo "[$text]"`, 0, "[]")

	// A node joins, and goes down. alpha looks first. beta looks afterwards, and finds that all is told.
	all[:2].Each(func(m *servicelab.Machine) { m.Sh("systemctl stop urbd-notify") })
	says(t, alpha, "urbdadm apply demo alpha:/dev/sdb beta:/dev/sdb gamma:none", 0, "gamma has got the settings for messages to the URL")
	all.AwaitWhole("demo")
	gamma.Sh("systemctl stop urbd-notify; urbdadm down demo")
	alpha.Sh("systemctl start urbd-notify")
	box.await("alpha: appeared not-connected gamma")
	awaitBook(t, alpha, "/run/urbd", "demo absent gamma", "told")
	beta.Sh("systemctl start urbd-notify")
	awaitBook(t, beta, "/run/urbd", "demo absent gamma", "told")
	if got := box.with("beta: appeared not-connected gamma"); len(got) > 0 {
		t.Errorf("beta has repeated the news: %q", got)
	}
	gamma.Sh("urbdadm up demo")
	box.await("ended not-connected gamma")
	gamma.Sh("systemctl start urbd-notify")

	alpha.Sh("urbdadm primary demo; urbdadm service demo --unit app")
	all.AwaitService("demo")
	alpha.Sh("urbdadm move demo beta")
	box.await("happened service-moved beta")

	// A trouble that only gamma knows of, and that its reboot ends, is told after that reboot.
	box.refuses.Store(true)
	gamma.Sh("echo nonsense >/etc/urbd.d/wrong.res")
	says(t, gamma, "urbdadm health --quiet", 1, "Messages to the URL cannot be sent: the server has answered 503")
	says(t, gamma, "journalctl -u urbd-notify; cat /run/urbd/notify* /proc/[0-9]*/cmdline || true", 0, "could not be sent")
	says(t, gamma, "stat -c %a /etc/urbd.d/notify.json", 0, "600")
	awaitBook(t, gamma, "/var/lib/urbd", "node-problem gamma", "owed")
	gamma.CutPower()
	if err := os.Remove(gamma.Root("/etc/urbd.d/wrong.res")); err != nil {
		t.Fatal(err)
	}
	box.refuses.Store(false)
	gamma.Boot()
	box.await("node-problem gamma")

	// A node that leaves its last resource loses the settings, and init brings them to it again.
	all.AwaitWhole("demo")
	alpha.Sh("urbdadm service demo remove")
	says(t, alpha, "urbdadm apply demo alpha:/dev/sdb beta:/dev/sdb", 0, "gamma has no resource left, and sends no more messages")
	gamma.Sh(hasNoMessages)
	says(t, alpha, "urbdadm destroy demo --yes; urbdadm notify", 0, "alpha sends messages to the URL")
	says(t, gamma, "urbdadm init demo gamma:/dev/sdb alpha:/dev/sdb beta:none --overwrite alpha", 0, "gamma has got the settings for messages to the URL")
	says(t, gamma, "urbdadm notify", 0, "gamma sends messages to the URL")

	alpha.Sh("urbdadm notify off")
	all.Each(func(m *servicelab.Machine) { m.Sh(hasNoMessages) })
}
