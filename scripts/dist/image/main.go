// Command image packs static programs into an OCI image for several architectures, without a
// container runtime. It is a module of its own, so that its library is no dependency of urbd.
//
//	image -out DIR -version V -time SECONDS amd64=TREE arm64=TREE
//
// Each TREE is a folder with all files of the image. DIR becomes an OCI image layout, which skopeo,
// crane and containerd read. The same files and time give the same digest.
package main

import (
	"archive/tar"
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"github.com/google/go-containerregistry/pkg/v1/validate"
)

func main() {
	out := flag.String("out", "", "the `folder` for the image")
	version := flag.String("version", "devel", "the version of the programs, which is also the tag")
	seconds := flag.Int64("time", 0, "the time of the image and of its files, in Unix `seconds`")
	flag.Parse()
	if err := run(*out, *version, time.Unix(*seconds, 0).UTC(), flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

// notInTag is what a registry does not accept in a tag.
var notInTag = regexp.MustCompile(`[^\w.-]`)

func run(out, version string, when time.Time, trees []string) error {
	if out == "" || len(trees) == 0 {
		return errors.New("give -out, and at least one ARCH=TREE")
	}
	index := v1.ImageIndex(empty.Index)
	for _, arg := range trees {
		arch, tree, ok := strings.Cut(arg, "=")
		if !ok {
			return fmt.Errorf("%q is not ARCH=TREE", arg)
		}
		image, err := imageOf(tree, arch, version, when)
		if err != nil {
			return fmt.Errorf("%s: %w", arch, err)
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: image,
			Platform: &v1.Platform{OS: "linux", Architecture: arch}})
	}
	dir, err := layout.Write(out, empty.Index)
	if err != nil {
		return err
	}
	tag := notInTag.ReplaceAllString(version, "_")
	if err := dir.AppendIndex(index, layout.WithAnnotations(map[string]string{"org.opencontainers.image.ref.name": tag})); err != nil {
		return err
	}
	written, err := dir.ImageIndex()
	if err != nil {
		return err
	}
	if err := validate.Index(written); err != nil {
		return fmt.Errorf("what was written to %s is no valid image: %w", out, err)
	}
	digest, err := index.Digest()
	if err == nil {
		fmt.Printf("oci:%s:%s %v\n", out, tag, digest)
	}
	return err
}

func imageOf(tree, arch, version string, when time.Time) (v1.Image, error) {
	files, err := archive(tree, when)
	if err != nil {
		return nil, err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(files)), nil },
		tarball.WithMediaType(types.OCILayer), tarball.WithCompressedCaching)
	if err != nil {
		return nil, err
	}
	image, err := mutate.ConfigFile(mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON), &v1.ConfigFile{
		OS: "linux", Architecture: arch, Created: v1.Time{Time: when}, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{
			Entrypoint: []string{"/usr/sbin/urbd", "supervise"},
			Env:        []string{"PATH=/usr/sbin"},
			Labels: map[string]string{
				"org.opencontainers.image.title":       "urbd",
				"org.opencontainers.image.description": "Replicated block devices: DRBD in user space",
				"org.opencontainers.image.licenses":    "Apache-2.0",
				"org.opencontainers.image.version":     version,
			},
		},
	})
	if err != nil {
		return nil, err
	}
	return mutate.Append(image, mutate.Addendum{Layer: layer, History: v1.History{Created: v1.Time{Time: when}, CreatedBy: "make image"}})
}

const nobody = 65534

// archive returns a tree as a tar file in which nothing depends on who has built it.
func archive(tree string, when time.Time) ([]byte, error) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	err := fs.WalkDir(os.DirFS(tree), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		h := &tar.Header{Name: name, Mode: 0o755, ModTime: when}
		var data []byte
		switch {
		case info.IsDir():
			h.Typeflag, h.Name = tar.TypeDir, name+"/"
			if name == "var/lib/urbd-witness" { // A new volume at this place takes the owner over, and the witness becomes that user.
				h.Uid, h.Gid = nobody, nobody
			}
		case info.Mode()&fs.ModeSymlink != 0:
			h.Typeflag = tar.TypeSymlink
			h.Linkname, err = os.Readlink(filepath.Join(tree, name))
		default:
			data, err = os.ReadFile(filepath.Join(tree, name))
			h.Typeflag, h.Size = tar.TypeReg, int64(len(data))
			if info.Mode()&0o100 == 0 {
				h.Mode = 0o644
			}
		}
		if err := errors.Join(err, w.WriteHeader(h)); err != nil {
			return err
		}
		_, err = w.Write(data)
		return err
	})
	err = errors.Join(err, w.Close())
	return b.Bytes(), err
}
