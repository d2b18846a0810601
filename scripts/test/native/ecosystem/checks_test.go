package ecosystem

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

const timeout = 2 * time.Minute

// says waits until a command succeeds, and prints a text or does not.
func says(t *testing.T, n *native.Node, text string, want bool, command ...string) {
	t.Helper()
	lab.Eventually(t, timeout, fmt.Sprintf("%s says %q: %v", command[0], text, want), func() error {
		out, err := n.Try(command...)
		if err == nil && strings.Contains(out, text) != want {
			return fmt.Errorf("it says\n%s", out)
		}
		return err
	})
}

func block(word string) []byte { return bytes.Repeat([]byte(word), 4096)[:4096] }

// write fills a block of a volume with a word.
func write(t *testing.T, n *native.Node, minor int, at int64, word string) {
	t.Helper()
	do(t, n, minor, native.Write, at, block(word))
}

// holds checks what write wrote.
func holds(t *testing.T, n *native.Node, minor int, at int64, word string) {
	t.Helper()
	read := block("?")
	do(t, n, minor, native.Read, at, read)
	if !bytes.Equal(read, block(word)) {
		t.Fatalf("%s has %.16q at %d, want %q", n.Name, read, at, word)
	}
}

func do(t *testing.T, n *native.Node, minor int, command uint16, at int64, data []byte) {
	t.Helper()
	client, err := native.Dial(n.Socket(minor))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := client.Do(command, 0, at, data); err != nil {
		t.Fatal(err)
	}
}
