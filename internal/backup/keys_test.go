package backup

import (
	"os"
	"strings"
	"testing"
)

func TestNameOfARepositoryHasNoSecret(t *testing.T) {
	for location, hasSecret := range map[string]bool{
		"rest:https://me:sesame@example.org/r0":                true,
		"rest:https://me@example.org:sesame@example.org/r0":    true,
		"rest:https://me:open/sesame@example.org/r0":           true,
		"rclone::s3,provider=AWS,secret_access_key=sesame:b/r": true,
		"rclone:vault,pass=sesame:r0":                          true,
		"rclone::s3,env_auth=true:bucket/r0":                   false,
		"rest:https://example.org:8000/me@home":                false,
		"sftp://me@vault:2222//srv/me@home":                    false,
		"sftp://me@[::1]:2222//srv/r0":                         false,
		"sftp:me@vault:/srv/r0":                                false,
	} {
		if _, err := parseRestic(location); (err != nil) != hasSecret || err != nil && strings.Contains(err.Error(), "sesame") {
			t.Errorf("%s: %v", location, err)
		}
	}
}

func TestEnvFileMeansWhatItDoesToAShell(t *testing.T) {
	const refused = "refused"
	path := t.TempDir() + "/keys"
	for line, want := range map[string]string{
		`A=a/b+c=#~`: `A=a/b+c=#~`, `A=`: `A=`, `A=abc # my key`: `A=abc`, `export A="a b" # my key`: `A=a b`, `A='$x;"\'`: `A=$x;"\`,
		`export A="a";`: refused, `export A=1 B=2`: refused, `A=$HOME/key`: refused, `A="$HOME"`: refused, `A=~/key`: refused, "A=`id`": refused, `A='a`: refused,
	} {
		if err := os.WriteFile(path, []byte(line), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := readEnv(path); (err != nil) != (want == refused) || err == nil && strings.Join(got, "") != want {
			t.Errorf("%s gives %q, %v", line, got, err)
		}
	}
}
