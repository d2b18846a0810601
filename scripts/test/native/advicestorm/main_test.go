package advicestorm

import (
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// programs are what this program is under other names. The machines find them beside urbd's.
var programs = map[string]func() error{"sendmail": sendmail, "gateway": serveGateway}

func TestMain(m *testing.M) {
	switch run := programs[filepath.Base(os.Args[0])]; {
	case run != nil:
		if err := run(); err != nil {
			log.Fatal(err)
		}
	case os.Getenv("URBD_STORM") == "": // The tests of the checkers need no machines.
		os.Exit(m.Run())
	default:
		native.Main(m)
	}
}

func TestAdviceStorm(t *testing.T) {
	text := os.Getenv("URBD_STORM")
	if text == "" {
		t.Skip("it takes minutes: make long JOB=advice-storm")
	}
	native.NeedCell(t)
	seconds, err := strconv.Atoi(text)
	must(t, err)
	self, err := os.ReadFile("/proc/self/exe")
	must(t, err)
	for name := range programs {
		must(t, os.WriteFile(filepath.Join(filepath.SplitList(os.Getenv("PATH"))[0], name), self, 0o755))
	}
	layouts := []string{withWitness, withTieBreaker}
	if only := os.Getenv("URBD_STORM_ONLY"); only == withWitness || only == withTieBreaker {
		layouts = []string{only}
	} else if only != "" {
		t.Fatalf("ONLY=%s: say %s or %s", only, withWitness, withTieBreaker)
	}
	seed := lab.Seed()
	for _, layout := range layouts {
		// A site that fails ends at once, and the next one gets the rest of the time.
		for end := time.Now().Add(time.Duration(seconds/len(layouts)) * time.Second); time.Now().Before(end); seed++ {
			hasRun := false
			t.Run(fmt.Sprint(layout, "-", seed), func(t *testing.T) {
				hasRun = true
				newSite(t, layout, seed).live(end)
			})
			if !hasRun { // That is so under -failfast.
				return
			}
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
