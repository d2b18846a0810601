package witness

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/filelock"
	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/internal/witness/link"
)

// This file has the witness's files. A site is the set of resources that share one token, and a registration is what
// the witness stores of a resource's name, servers and volumes.

// A Folder has all that a witness stores:
//
//	sites.json                            the sites and their tokens. Only commands change it, and a running witness follows
//	notify.json, notify-book.json         where messages go, and which have been sent (messages.go)
//	witness.sock                          where commands reach the witness while it runs (admin.go)
//	site-NUMBER/barred.json               the resources whose keys have been replaced
//	site-NUMBER/resources/NUMBER.json     a registration
//	site-NUMBER/votes/NUMBER/             the votes of that resource (package votes)
//
// No name that a site has chosen is part of a path.
type Folder string

var (
	sitesFile = stored.Kind{IsPrivate: true, IsIndented: true, Limit: stored.LargeLimit,
		Next: "Undo an edit of it, if there was one. Otherwise move the whole folder away, make new tokens, and give them to 'urbdadm apply --witness' at each site"}
	registrationFile = stored.Kind{IsPrivate: true, Next: "It is written again when a server of that resource connects"}
)

// siteEntry is what the witness's operator has said about one site.
type siteEntry struct {
	Name  string   `json:"name"`
	Token string   `json:"token"`
	Calls []string `json:"calls,omitempty"` // The addresses of servers that cannot dial the witness.

	token link.Token
}

type siteList struct {
	Sites []siteEntry `json:"sites"`
}

// A registration is the part of the servers' descriptions that has to survive a restart.
type registration struct {
	Name    string           `json:"name"`
	Node    uint8            `json:"node"`    // The witness's node-id.
	Servers map[uint8]server `json:"servers"` // By node-id. No other server gets a link.
}

type server struct {
	Volumes []uint16       `json:"volumes"`
	Address netip.AddrPort `json:"address,omitzero"` // Where it can be dialed.
}

// volumes returns the volumes that any server has, in order.
func (r *registration) volumes() (all []uint16) {
	for _, s := range r.Servers {
		all = append(all, s.Volumes...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func (f Folder) sitesPath() string { return filepath.Join(string(f), "sites.json") }

func (f Folder) ofSite(site link.Number) string {
	return filepath.Join(string(f), "site-"+site.String())
}

func (f Folder) registrationPath(site, resource link.Number) string {
	return filepath.Join(f.ofSite(site), "resources", resource.String()+".json")
}

// registered returns the resources of a site.
func (f Folder) registered(site link.Number) (all []link.Number, err error) {
	files, err := os.ReadDir(filepath.Dir(f.registrationPath(site, link.Number{})))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, file := range files {
		if n, ok := link.ParseNumber(strings.TrimSuffix(file.Name(), ".json")); ok {
			all = append(all, n)
		}
	}
	return all, err
}

// sites returns the sites. The error is fs.ErrNotExist if no token was ever made.
func (f Folder) sites() ([]siteEntry, error) {
	var list siteList
	err := sitesFile.Read(f.sitesPath(), &list)
	for i := range list.Sites {
		s := &list.Sites[i]
		if s.token, err = link.ParseToken(s.Token); err != nil {
			return nil, sitesFile.Refuse(f.sitesPath(), fmt.Errorf("the token of %q is malformed", s.Name))
		}
	}
	return list.Sites, err
}

// create makes the folder if it is missing.
func (f Folder) create() error {
	if _, err := os.Stat(string(f)); err == nil {
		return nil
	}
	err := atomicfile.MakeDir(string(f))
	if err == nil {
		err = os.Chmod(string(f), 0o700)
	}
	if err != nil {
		return fmt.Errorf("%w. Name a folder in which you may write, with --state", err)
	}
	return nil
}

// lock makes the folder, and takes the lock of that name until the file is closed.
func (f Folder) lock(name string, take func(*os.File) error) (*os.File, error) {
	if err := f.create(); err != nil {
		return nil, err
	}
	file, err := sitesFile.Open(filepath.Join(string(f), name), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("%w. Name a folder in which you may write, with --state", err)
	}
	if err := take(file); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// changeSites lets change edit the list, while no other command can.
func (f Folder) changeSites(change func([]siteEntry) ([]siteEntry, error)) error {
	lock, err := f.lock("sites.lock", filelock.Wait)
	if err != nil {
		return err
	}
	defer lock.Close()
	sites, err := f.sites()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if sites, err = change(sites); err != nil {
		return err
	}
	return sitesFile.Write(f.sitesPath(), siteList{sites})
}

func indexOf(sites []siteEntry, name string) int {
	return slices.IndexFunc(sites, func(s siteEntry) bool { return s.Name == name })
}

func errNoSite(name string) error {
	return fmt.Errorf("there is no site %q. 'urbd witness list' shows the sites", name)
}

// Token returns the token of a site, and makes the site if it is new.
func (f Folder) Token(site string) (t link.Token, err error) {
	if !regexp.MustCompile(`^[\pL\pN][\pL\pN_.-]{0,63}$`).MatchString(site) {
		return t, fmt.Errorf("%q is no name for a site. Use up to 64 letters, digits, dots, dashes and underscores", site)
	}
	err = f.changeSites(func(sites []siteEntry) ([]siteEntry, error) {
		if i := indexOf(sites, site); i >= 0 {
			t = sites[i].token
			return sites, nil
		}
		t = link.NewToken()
		return append(sites, siteEntry{Name: site, Token: t.String()}), nil
	})
	return t, err
}

// Revoke removes a site with its token and all its votes.
func (f Folder) Revoke(site string) error {
	var gone link.Number
	err := f.changeSites(func(sites []siteEntry) ([]siteEntry, error) {
		i := indexOf(sites, site)
		if i < 0 {
			return nil, errNoSite(site)
		}
		gone = sites[i].token.Site()
		return slices.Delete(sites, i, i+1), nil
	})
	if err == nil {
		_ = os.RemoveAll(f.ofSite(gone)) // A running witness may still write there, and then removes the rest itself.
	}
	return err
}

// SetCalls sets the addresses at which the witness dials the servers of a site.
func (f Folder) SetCalls(site string, addresses []string) error {
	for _, a := range addresses {
		if whole, err := link.ParseAddress(a); err != nil || whole != a || a == link.Calls {
			return fmt.Errorf("%q is no HOST:PORT. Give the address of a server with the port of its resource, as in 192.0.2.1:7789", a)
		}
	}
	return f.changeSites(func(sites []siteEntry) ([]siteEntry, error) {
		i := indexOf(sites, site)
		if i < 0 {
			return nil, errNoSite(site)
		}
		sites[i].Calls = addresses
		return sites, nil
	})
}
