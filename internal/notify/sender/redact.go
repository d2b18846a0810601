package sender

import (
	"encoding/base64"
	"net/url"
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/pattern"
)

const (
	redacted = "***"

	// leakLength is how many bytes in a row a word has to share with a secret in order to count as a part of it.
	leakLength = 6
)

// wordOrEscape matches the escapes of URLs, JSON and HTML by themselves, so that they hide no word that follows them.
var wordOrEscape = pattern.Lazy(`%(25)*[[:xdigit:]]{2}|\\u[[:xdigit:]]{4}|&#?\w+;|[\pL\pN]+`)

// publicWords stand in every URL of some receiver, and in its complaints too.
var publicWords = []string{"http", "https", "api", "version", "key", "token", "webhook", "webhooks", "services", "spaces", "message", "messages",
	"environment", "automations", "direct", "workflows", "triggers", "manual", "invoke"}

// redact removes each word of some URLs from a server's answer. It compares words, and not whole URLs, because a server
// may repeat a URL in part, cut short, escaped or in another case. A URL may be nil.
func redact(answer string, urls ...*url.URL) string {
	var secrets []string
	for _, u := range urls {
		if u == nil {
			continue
		}
		query, _ := url.QueryUnescape(u.RawQuery) // The raw form is in u.String().
		forms := []string{u.String(), u.Path, query}
		if u.User != nil {
			password, _ := u.User.Password()
			login := u.User.Username() + ":" + password
			forms = append(forms, login, base64.StdEncoding.EncodeToString([]byte(login)))
			if password != "" {
				answer = strings.ReplaceAll(answer, password, redacted) // It need not have a letter.
			}
		}
		secrets = append(secrets, wordOrEscape().FindAllString(strings.ToLower(strings.Join(forms, " ")), -1)...)
	}
	secrets = slices.DeleteFunc(secrets, func(word string) bool { return slices.Contains(publicWords, word) })
	return wordOrEscape().ReplaceAllStringFunc(answer, func(word string) string {
		lower := strings.ToLower(word)
		if slices.ContainsFunc(secrets, func(secret string) bool { return overlaps(lower, secret) }) {
			return redacted
		}
		return word
	})
}

func overlaps(word, secret string) bool {
	for i := 0; i+leakLength <= len(secret); i++ {
		if strings.Contains(word, secret[i:i+leakLength]) {
			return true
		}
	}
	return word == secret
}
