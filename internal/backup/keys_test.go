package backup

import (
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
