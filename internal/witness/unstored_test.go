package witness

import (
	"errors"
	"os"
	"testing"
)

func TestRegistrationThatHasFailedIsWrittenAgain(t *testing.T) {
	r := newRig(t, Config{})
	keys := must(r.Folder.Token("shop")).NewKeys(0, 1, 3)
	replaced := demo(0)
	replaced.Servers = 0b1001
	former := r.link(keys[1], demo(0))

	// A folder with a file in it makes each write fail, also for root.
	path := r.Folder.registrationPath(keys[0].Site, keys[0].Resource)
	old := must(os.ReadFile(path))
	if err := errors.Join(os.Remove(path), os.MkdirAll(path+"/file", 0o700)); err != nil {
		t.Fatal(err)
	}
	isAlive(t, r.link(keys[0], replaced))
	awaitEnd(t, former)
	if err := errors.Join(os.RemoveAll(path), os.WriteFile(path, old, 0o600)); err != nil {
		t.Fatal(err)
	}
	isAlive(t, r.link(keys[0], replaced))

	r.stop()
	newRig(t, r.Config).refuses(keys[1], demo(0))
}
