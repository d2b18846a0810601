package vm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// apt is a package archive client with state of its own: it reads the host's
// settings, but neither its preferences nor its package lists.
type apt struct {
	dir  string
	opts []string
}

func newApt(cache string, from sources) (*apt, error) {
	dir, err := os.MkdirTemp(cache, "apt-")
	if err != nil {
		return nil, err
	}
	for _, d := range []string{"lists/partial", "archives/partial", "deb"} {
		if err := os.MkdirAll(filepath.Join(dir, d), 0o755); err != nil {
			return nil, err
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "status"), nil, 0o644); err != nil {
		return nil, err
	}
	if err := from.write(filepath.Join(dir, "sources")); err != nil {
		return nil, err
	}
	a := &apt{dir: dir}
	for _, o := range []string{
		"Dir::Etc::sourcelist=/dev/null", "Dir::Etc::sourceparts=" + dir + "/sources",
		"Dir::Etc::preferences=/dev/null", "Dir::Etc::preferencesparts=/dev/null",
		"Dir::State=" + dir, "Dir::State::lists=" + dir + "/lists", "Dir::State::status=" + dir + "/status",
		"Dir::Cache=" + dir, "Dir::Cache::archives=" + dir + "/archives",
		"APT::Architecture=amd64", "APT::Architectures=amd64", "APT::Sandbox::User=",
		"Acquire::Languages=none", "Acquire::Retries=3", "Acquire::IndexTargets::deb::Contents-deb::DefaultEnabled=false",
	} {
		a.opts = append(a.opts, "-o", o)
	}
	return a, nil
}

func (a *apt) close() { os.RemoveAll(a.dir) }

func (a *apt) get(args ...string) (string, error) {
	return run(filepath.Join(a.dir, "deb"), "apt-get", slices.Concat(a.opts, []string{"-q"}, args)...)
}

func (a *apt) cache(args ...string) (string, error) {
	return run(a.dir, "apt-cache", slices.Concat(a.opts, args)...)
}

// choose returns want if the archives still have it, else the newest 6.12 kernel. The
// archive's own signed checksum becomes the package's; for want it has to equal the one
// recorded here.
func (a *apt) choose(want Package) (Package, error) {
	_, unread := a.get("update") // what one archive lacks another may have
	if p, err := a.show(want.Name + "=" + want.Version); err == nil {
		if p.SHA256 != want.SHA256 {
			return p, fmt.Errorf("guest kernel: %s %s has SHA-256 %s in the archive, want %s", p.Name, p.Version, p.SHA256, want.SHA256)
		}
		return want, nil
	}
	names, err := a.cache("pkgnames", "linux-image-6.12.")
	if err != nil {
		return Package{}, err
	}
	name := newest(strings.Fields(names))
	if name == "" {
		return Package{}, errors.Join(errors.New("guest kernel: this machine's package sources have no linux-image-6.12.N+debN-amd64; unpack a kernel and name its folder in URBD_GUEST_KERNEL"), unread)
	}
	return a.show(name)
}

var kernelName = regexp.MustCompile(`^linux-image-6\.12\.(\d+)\+deb\d+-amd64$`)

// newest returns the highest signed 6.12 amd64 kernel of names, "" if there is none.
func newest(names []string) string {
	best, name := -1, ""
	for _, n := range names {
		m := kernelName.FindStringSubmatch(n)
		if m == nil {
			continue
		}
		if v, err := strconv.Atoi(m[1]); err == nil && v > best {
			best, name = v, n
		}
	}
	return name
}

// latest returns the kernel that a suite would install.
func (a *apt) latest() (Package, error) {
	_, unread := a.get("update")
	meta, err := a.record("linux-image-amd64")
	if err != nil {
		return Package{}, errors.Join(err, unread)
	}
	kernels := needed(meta, "linux-image-")
	if len(kernels) != 1 {
		return Package{}, fmt.Errorf("guest kernel: linux-image-amd64 %s needs %d kernels, want 1", meta["Version"], len(kernels))
	}
	return a.show(kernels[0])
}

// needed returns the packages whose names begin with one of prefixes, as name=version,
// of which another one needs just that version.
func needed(record map[string]string, prefixes ...string) (specs []string) {
	for need := range strings.SplitSeq(record["Depends"], ", ") {
		name, version, ok := strings.Cut(strings.TrimSuffix(need, ")"), " (= ")
		if ok && slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(name, p) }) {
			specs = append(specs, name+"="+version)
		}
	}
	return specs
}

// record reads the fields of a package from the lists.
func (a *apt) record(spec string) (map[string]string, error) {
	text, err := a.cache("show", "--no-all-versions", spec)
	if err != nil {
		return nil, err
	}
	fields := map[string]string{}
	for line := range strings.Lines(text) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), ": "); ok {
			fields[key] = value
		}
	}
	return fields, nil
}

// show names a package of the lists, with its checksum.
func (a *apt) show(spec string) (Package, error) {
	r, err := a.record(spec)
	if err != nil {
		return Package{}, err
	}
	p := Package{Name: r["Package"], Version: r["Version"], SHA256: r["SHA256"]}
	if p.Name == "" || p.SHA256 == "" {
		return Package{}, fmt.Errorf("guest kernel: no checksum for %s in the archive", spec)
	}
	return p, nil
}

// unpack downloads p and the packages that newer kernels are shared out among, checks
// archives and files, indexes the modules, leaves the stamp, and moves the tree to dir.
func (a *apt) unpack(p Package, dir string) error {
	r, err := a.record(p.Name + "=" + p.Version)
	if err != nil {
		return err
	}
	tree := filepath.Join(a.dir, "tree")
	for _, spec := range append([]string{p.Name + "=" + p.Version}, needed(r, "linux-base-", "linux-binary-", "linux-modules-")...) {
		part, err := a.show(spec)
		if err != nil {
			return err
		}
		if part.Name == p.Name {
			part = p
		}
		deb, err := a.download(part)
		if err != nil {
			return err
		}
		if err := unpackDeb(deb, tree); err != nil {
			return err
		}
	}
	if err := seal(tree, p); err != nil {
		return err
	}
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	return os.Rename(tree, dir)
}

// download returns the path of a package that is what the signed lists say.
func (a *apt) download(p Package) (string, error) {
	if _, err := a.get("download", p.Name+"="+p.Version); err != nil {
		return "", fmt.Errorf("guest kernel: download: %w", err)
	}
	debs, _ := filepath.Glob(filepath.Join(a.dir, "deb", p.Name+"_*.deb"))
	if len(debs) != 1 {
		return "", fmt.Errorf("guest kernel: apt-get download left %d files", len(debs))
	}
	sum, err := sha256File(debs[0])
	if err == nil && sum != p.SHA256 {
		err = fmt.Errorf("guest kernel: %s has SHA-256 %s, want %s", filepath.Base(debs[0]), sum, p.SHA256)
	}
	return debs[0], err
}

// unpackDeb extracts deb into tree and compares every file with the package's own
// checksums.
func unpackDeb(deb, tree string) error {
	if _, err := run("", "dpkg-deb", "--extract", deb, tree); err != nil {
		return err
	}
	control := filepath.Join(tree, "DEBIAN")
	if err := os.RemoveAll(control); err != nil {
		return err
	}
	if _, err := run("", "dpkg-deb", "--control", deb, control); err != nil {
		return err
	}
	if _, err := run(tree, "md5sum", "--check", "--quiet", "--strict", "DEBIAN/md5sums"); err != nil {
		return fmt.Errorf("guest kernel: unpacked files differ from the package: %w", err)
	}
	return nil
}

// seal indexes the modules of an unpacked kernel and leaves the stamp.
func seal(tree string, p Package) error {
	image, release, err := findImage(tree)
	if err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(tree, "lib")); os.IsNotExist(err) { // where depmod looks
		if err := os.Symlink("usr/lib", filepath.Join(tree, "lib")); err != nil {
			return err
		}
	}
	if _, err := run("", depmod(), "-b", tree, release); err != nil {
		return err
	}
	text, err := stampOf(p, image)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(tree, stamp), text, 0o644)
}

// depmod is in /usr/sbin, which users often lack in PATH.
func depmod() string {
	for _, p := range []string{"/usr/sbin/depmod", "/sbin/depmod"} {
		if _, err := os.Stat(p); err == nil {
			return p
		}
	}
	return "depmod"
}
