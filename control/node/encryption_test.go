package node

import "testing"

func TestIsGuessable(t *testing.T) {
	for secret, want := range map[string]bool{
		"1234": true, "topsecret": true, "passwordpassword": true, "1234567890123456": true, "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa": true,
		"z4Ft4mSaRRUwuHTKuVJN": false, "FWTSHMCDVW3QGZ5LXKBN7RJ2EA": false, "9f2c41d07be3a8561c0d9e47b2a6f3581d4c7e90a3b5f621": false,
	} {
		if got := isGuessable(secret); got != want {
			t.Errorf("%q: got %v", secret, got)
		}
	}
}
