package envfile

import (
	"os"
	"strings"
	"testing"
)

func TestValuesThatNeedAShellAreRefusedByLine(t *testing.T) {
	for _, value := range []string{`<(pass show secret)`, `secret>(x)`, `$(cat <(echo secret))`, `secret$$x`, `secret$?`, `"secret$0"`, `secret${HOME@Z}`, `${X?secret}`, "secret`id`"} {
		path := t.TempDir() + "/env"
		if err := os.WriteFile(path, []byte("A="+value+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		variables, err := Read(path)
		if err == nil {
			err = variables[0].Err
		}
		if err == nil || !strings.Contains(err.Error(), path) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s gives %q and %v", value, variables, err)
		}
	}
}
