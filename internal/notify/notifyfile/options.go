package notifyfile

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/pattern"
	"github.com/urbd/urbd/internal/textfile"
)

// Options has all values of the options of "notify", by the names in OptionNames.
type Options map[string][]string

// OptionNames are the options that make up the settings.
var OptionNames = []string{"mail", "url-file", "format", "proxy-file", "program"}

// AreGiven reports whether any option has a value.
func (o Options) AreGiven() bool {
	return slices.ContainsFunc(OptionNames, func(name string) bool { return len(o[name]) > 0 })
}

// Settings returns the settings that the options describe. The file name "-" stands for in.
func (o Options) Settings(in io.Reader) (s *Settings, err error) {
	for _, name := range OptionNames {
		if name != "mail" && len(o[name]) > 1 {
			return nil, fmt.Errorf("only --mail may be repeated: give --%s once", name)
		}
	}
	if slices.Contains(o["url-file"], "-") && slices.Contains(o["proxy-file"], "-") {
		return nil, errors.New("the standard input can have only one URL. Write the proxy into a file")
	}
	s = &Settings{Mail: o["mail"], Format: Format(strings.Join(o["format"], "")), Program: strings.Join(o["program"], "")}
	for _, name := range o["url-file"] {
		if s.URL, err = readURL("--url-file", name, in); err != nil {
			return nil, err
		}
	}
	for _, name := range o["proxy-file"] {
		if s.Proxy, err = readURL("--proxy-file", name, in); err != nil {
			return nil, err
		}
		if !strings.Contains(s.Proxy, "://") { // The variable http_proxy often has just HOST:PORT.
			s.Proxy = "http://" + s.Proxy
		}
	}
	return s, s.Check()
}

// readURL returns the one URL that the file of an option has. No error quotes the file or its name, which may be a URL.
func readURL(option, name string, in io.Reader) (string, error) {
	if strings.Contains(name, "://") {
		return "", fmt.Errorf("other users can read a command line, and a URL may have a token or a password. Write the URL into a file, and give that to %s", option)
	}
	if name != "-" {
		file, err := os.Open(name)
		if err != nil {
			return "", fmt.Errorf("%s: %w", option, errors.Unwrap(err))
		}
		defer file.Close()
		in = file
	}
	const fileLimit = 64 << 10
	var file []byte
	var err error
	if isTerminal(in) { // Somebody who pastes a URL ends it with the return key.
		file, err = bufio.NewReader(io.LimitReader(in, fileLimit+1)).ReadBytes('\n')
	} else {
		file, err = io.ReadAll(io.LimitReader(in, fileLimit+1))
	}
	if fault, is := errors.AsType[*fs.PathError](err); is {
		err = fault.Err
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return "", fmt.Errorf("%s: %w", option, err)
	}
	if len(file) > fileLimit {
		return "", fmt.Errorf("the file of %s is too large. Give a file that has just the URL", option)
	}
	return findURL(option, string(textfile.Decode(file)))
}

func isTerminal(in io.Reader) bool {
	file, isFile := in.(*os.File)
	if !isFile {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode()&fs.ModeCharDevice != 0
}

var (
	lineEnd    = pattern.Lazy(`\r\n?|\n`)
	comment    = pattern.Lazy(`(^|\s)#.*`) // A # within a URL follows no blank.
	headerLine = pattern.Lazy(`^[\w-]+:\s`)
	assignment = pattern.Lazy(`^(export\s+)?\w+\s*=`)
)

// findURL skips comments and empty lines, and refuses all that it would otherwise have to ignore.
func findURL(option, text string) (found string, _ error) {
	const urlLimit = 8192
	if strings.Contains(text, "\x00") {
		return "", fmt.Errorf("the file of %s is no text, or is UTF-16 without a byte-order mark. Write it as UTF-8", option)
	}
	for i, line := range lineEnd().Split(text, -1) {
		line = strings.TrimSpace(comment().ReplaceAllString(line, ""))
		switch {
		case line == "":
			continue
		case headerLine().MatchString(line):
			return "", fmt.Errorf("line %d of %s is a header, and urbd sends none of yours. Write the token into the URL, as in https://USER:TOKEN@example.org/hook, or use --program", i+1, option)
		case assignment().MatchString(line):
			return "", fmt.Errorf("line %d of %s sets a variable. Write just the URL", i+1, option)
		case found != "":
			return "", fmt.Errorf("line %d of %s is a second entry, and only one URL can be used. Remove one of them, or put # before it", i+1, option)
		case len(line) > urlLimit:
			return "", fmt.Errorf("line %d of %s has more than %d bytes. Give a shorter URL", i+1, option, urlLimit)
		}
		found = line
		if len(line) > 2 && strings.ContainsAny(line[:1], `"'`) && line[0] == line[len(line)-1] {
			found = line[1 : len(line)-1]
		}
	}
	if found == "" {
		return "", fmt.Errorf("%s has no URL. Write it into the file, on a line of its own", option)
	}
	return found, nil
}
