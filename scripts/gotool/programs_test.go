package gotool

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// A program that was built before must never stand in for newer source code.
func TestBuildReplacesACopyThatIsOutOfDate(t *testing.T) {
	t.Chdir(t.TempDir())
	build := func(word string) (dir string) {
		t.Helper()
		for name, text := range map[string]string{"go.mod": "module say\n", "main.go": `package main; func main() { print("` + word + `") }`} {
			if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		dir = t.TempDir()
		if err := Build(t.Context(), dir, "say"); err != nil {
			t.Fatal(err)
		}
		if said, err := exec.Command(filepath.Join(dir, "say")).CombinedOutput(); err != nil || string(said) != word {
			t.Fatalf("the program says %q (%v), and its source says %q", said, err, word)
		}
		return dir
	}
	t.Setenv(BuiltEnv, build("old"))
	build("old")
	build("new")
}
