package notifyfile

import (
	"os"
	"strings"
	"testing"
)

func TestAFileWithAURL(t *testing.T) {
	const url = "https://example.org/TOKEN?a=b#c"
	read := func(file string) (*Settings, error) {
		return Options{"url-file": {"-"}}.Settings(strings.NewReader(file))
	}
	for _, file := range []string{
		url, "\n \n" + url + " \n\n", "# The channel of ops\r\n" + url + "\r\n", "# caf\xe9\r" + url + "\r", url + "\n#" + url + "2\n", url + "\t# ops", `"` + url + `"`,
		"\xff\xfe" + strings.Join(strings.Split(url+"\r\n", ""), "\x00") + "\x00",
	} {
		if s, err := read(file); err != nil || s.URL != url {
			t.Errorf("%q is read as %+v, %v", file, s, err)
		}
	}
	for file, want := range map[string]string{
		url + "\n" + url + "2\n":                     "line 2 of --url-file is a second entry",
		url + "\r" + url + "2":                       "line 2 of --url-file is a second entry",
		url + "\n\nAuthorization: Bearer TOKEN\n":    "line 3 of --url-file is a header",
		"X-Gotify-Key: TOKEN\n" + url:                "line 1 of --url-file is a header",
		"export HOOK=" + url:                         "line 1 of --url-file sets a variable",
		"# " + url + "\n":                            "has no URL",
		strings.Join(strings.Split(url, ""), "\x00"): "UTF-16",
		url + " " + url:                              "without blanks",
		url + strings.Repeat("\n", 1<<20):            "too large",
	} {
		if _, err := read(file); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "example.org/TOKEN") || strings.Contains(err.Error(), " TOKEN") {
			t.Errorf("%.80q: %v; want %q", file, err, want)
		}
	}
}

func TestProxyAndFormat(t *testing.T) {
	urlFile := t.TempDir() + "/url"
	if err := os.WriteFile(urlFile, []byte("https://example.org/\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]string{
		"proxy:3128\n": "http://proxy:3128", "http://a:SECRET@proxy:3128/": "http://a:SECRET@proxy:3128/", "socks5://proxy:1080": "socks5://proxy:1080",
		"ftp://a:SECRET@proxy": "", "http://a:1#SECRET@proxy": "", "http://a:1/SECRET@proxy": "", "http://a:%SECRET@proxy": "",
	} {
		s, err := Options{"url-file": {urlFile}, "proxy-file": {"-"}}.Settings(strings.NewReader(file))
		if want == "" && (err == nil || strings.Contains(err.Error(), "SECRET")) || want != "" && (err != nil || s.Proxy != want) {
			t.Errorf("%q is read as %+v, %v", file, s, err)
		}
	}
	for want, o := range map[string]Options{
		"other users can read": {"url-file": {urlFile}, "proxy-file": {"http://a:SECRET@proxy"}},
		"no such file":         {"url-file": {urlFile}, "proxy-file": {"a:SECRET@proxy"}},
		"only one URL":         {"url-file": {"-"}, "proxy-file": {"-"}},
		"only for a URL":       {"mail": {"root"}, "format": {"slack"}},
		"Choose json, slack":   {"url-file": {urlFile}, "format": {"https://SECRET"}},
		"give --format once":   {"url-file": {urlFile}, "format": {"slack", "ntfy"}},
	} {
		if _, err := o.Settings(nil); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%v: %v; want %q", o, err, want)
		}
	}
}
