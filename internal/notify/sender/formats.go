package sender

import (
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/notify/notifyfile"
	"github.com/urbd/urbd/internal/pattern"
)

// This file formats an alert for each kind of receiver behind a URL, such as Slack or ntfy. Each format keeps within
// the receiver's size limit, and escapes its markup, so that text from a finding cannot become a link or a mention.

// knownURLs are matched against HOST/PATH?QUERY without a port. The first one that fits gives the default format.
var knownURLs = []struct {
	matcher func() *regexp.Regexp
	format  notifyfile.Format
}{
	// The other paths of Slack begin a workflow, whose variables are named after the fields of our own JSON.
	{pattern.Lazy(`^hooks\.slack(-gov)?\.com/services/`), notifyfile.Slack},
	{pattern.Lazy(`^(\w+\.)?discord(app)?\.com/api/(v\d+/)?webhooks/`), notifyfile.Discord},
	{pattern.Lazy(`^[^/]+\.(logic\.azure\.(com|us)|api\.powerplatform\.com|webhook\.office\.com)/`), notifyfile.Teams},
	{pattern.Lazy(`^chat\.googleapis\.com/`), notifyfile.GoogleChat},
	{pattern.Lazy(`^[^?]*/message\?(.*&)?token=`), notifyfile.Gotify},
	{pattern.Lazy(`^ntfy\.[^?]*\?(.*&)?(tpl|template)=`), notifyfile.JSON}, // A template of ntfy picks from our own JSON.
	{pattern.Lazy(`^ntfy\.[^/]+/[\w-]+/?\?`), notifyfile.Ntfy},
	// A check is named by a UUID, or by a key and a slug. A URL that goes on, as with /fail, has chosen its signal itself.
	{pattern.Lazy(`^(hc-ping\.com|[^?]+/ping)/[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}/?\?`), notifyfile.Healthchecks},
	{pattern.Lazy(`^(hc-ping\.com|[^?]+/ping)/[\w-]{22}/[\w-]+/?\?`), notifyfile.Healthchecks},
}

// formatOf returns the format that was chosen, or else the one that suits the URL.
func formatOf(s *notifyfile.Settings) notifyfile.Format {
	if s.Format != "" {
		return s.Format
	}
	u, err := url.Parse(s.URL)
	if err != nil {
		return notifyfile.JSON
	}
	address := strings.TrimSuffix(strings.ToLower(u.Hostname()), ".") + u.EscapedPath() + "?" + u.RawQuery
	for _, known := range knownURLs {
		if known.matcher().MatchString(address) {
			return known.format
		}
	}
	return notifyfile.JSON
}

// A format returns the body for a message, which is a string for plain text and otherwise a value for JSON. It may change
// the URL and the header of the request.
type format func(m Message, u *url.URL, h http.Header) any

var formats = map[notifyfile.Format]format{
	notifyfile.JSON:         func(m Message, _ *url.URL, _ http.Header) any { return m },
	notifyfile.Slack:        forSlack,
	notifyfile.Discord:      forDiscord,
	notifyfile.Teams:        forTeams,
	notifyfile.GoogleChat:   forGoogleChat,
	notifyfile.Gotify:       forGotify,
	notifyfile.Ntfy:         forNtfy,
	notifyfile.Healthchecks: forHealthchecks,
}

// The limits count bytes, which is never less than the characters that some receivers count.
const (
	slackLimit        = 4000 // Slack splits a longer text.
	discordLimit      = 2000
	teamsLimit        = 12_000 // Of the card's JSON. Teams takes 28 KB, and counts two bytes for a character.
	googleChatLimit   = 4000
	ntfyLimit         = 4000 // From 4096 bytes on, ntfy makes an attachment of a text, or refuses it.
	healthchecksLimit = 10_000
)

// zeroWidthSpace breaks up markup for which a receiver has no escape.
const zeroWidthSpace = "\u200b"

type object = map[string]any

// fit returns the text of a message as escape writes it, within a limit.
func fit(m Message, limit int, escape func(string) string) string {
	return escape(m.shortened(func(text string) bool { return len(escape(text)) <= limit }))
}

func codeBlock(text string) string {
	return "```\n" + strings.ReplaceAll(text, "`", "`"+zeroWidthSpace) + "```"
}

func forSlack(m Message, _ *url.URL, _ http.Header) any {
	escape := strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace // Mentions and links stand in angle brackets.
	return object{"text": fit(m, slackLimit, escape), "mrkdwn": false, "unfurl_links": false, "unfurl_media": false}
}

func forDiscord(m Message, u *url.URL, _ http.Header) any {
	u.Path = strings.TrimSuffix(u.Path, "/slack") // That variant of a webhook cannot switch mentions off.
	query := u.Query()
	query.Set("wait", "true") // Otherwise Discord also acknowledges a message that it does not save.
	u.RawQuery = query.Encode()
	return object{"content": fit(m, discordLimit, codeBlock), "allowed_mentions": object{"parse": []string{}}}
}

// forTeams returns an Adaptive Card. A TextRun has no Markdown, unlike a TextBlock, but it does expand {{DATE(...)}}.
func forTeams(m Message, _ *url.URL, _ http.Header) any {
	card := func(text string) object {
		var blocks []object
		spacing := "None"
		for line := range strings.Lines(strings.NewReplacer("{", "{"+zeroWidthSpace, "<", "<"+zeroWidthSpace).Replace(text)) {
			if line = strings.TrimSpace(line); line == "" {
				spacing = "Medium"
				continue
			}
			run := object{"type": "TextRun", "text": line}
			if len(blocks) == 0 {
				run["weight"] = "Bolder"
			}
			blocks, spacing = append(blocks, object{"type": "RichTextBlock", "spacing": spacing, "inlines": []object{run}}), "None"
		}
		return object{"type": "AdaptiveCard", "$schema": "http://adaptivecards.io/schemas/adaptive-card.json", "version": "1.2",
			"msteams": object{"width": "Full"}, "body": blocks}
	}
	text := m.shortened(func(text string) bool {
		encoded, _ := jsonform.Marshal(card(text)) // It has only strings.
		return len(encoded) <= teamsLimit
	})
	return object{"type": "message", "attachments": []object{{"contentType": "application/vnd.microsoft.card.adaptive", "content": card(text)}}}
}

// forGoogleChat has no other field, because Google Chat refuses those that it does not know.
func forGoogleChat(m Message, _ *url.URL, _ http.Header) any {
	escape := func(text string) string { return codeBlock(strings.ReplaceAll(text, "<", "<"+zeroWidthSpace)) } // As in <users/all>.
	return object{"text": fit(m, googleChatLimit, escape)}
}

// forGotify adds to our own JSON. Gotify ignores the other fields, and another server with such a URL may need them.
func forGotify(m Message, _ *url.URL, _ http.Header) any {
	return struct {
		Message
		Title    string `json:"title"`
		Body     string `json:"message"`
		Priority int    `json:"priority"`
	}{m, m.Subject, m.withoutSubject(m.Text), map[string]int{"ok": 4, "warning": 6, "critical": 8}[m.Level]}
}

// forNtfy leaves the title and the priority to a URL that has them.
func forNtfy(m Message, u *url.URL, h http.Header) any {
	if !u.Query().Has("title") {
		h.Set("Title", encodeHeader(m.Subject))
	}
	if !u.Query().Has("priority") {
		h.Set("Priority", map[string]string{"ok": "3", "warning": "4", "critical": "5"}[m.Level])
	}
	return fit(m, ntfyLimit, m.withoutSubject)
}

// forHealthchecks keeps the check down for as long as any finding lasts. A test is only logged, and so changes nothing.
func forHealthchecks(m Message, u *url.URL, _ http.Header) any {
	u.Path = strings.TrimSuffix(u.Path, "/")
	switch {
	case m.isTest:
		u.Path += "/log"
	case m.Level != "ok" || m.hasOpenFindings:
		u.Path += "/fail"
	}
	return fit(m, healthchecksLimit, func(text string) string { return text })
}

// isIgnored reports whether an answer with a status of 2xx says that the message was dropped. Healthchecks answers
// "OK (not found)" and "OK (rate limited)".
func isIgnored(f notifyfile.Format, answer string) bool {
	return f == notifyfile.Healthchecks && strings.HasPrefix(answer, "OK (")
}
