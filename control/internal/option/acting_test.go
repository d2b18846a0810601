package option_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/internal/option"
)

// settings are the structs that carry the options of a group.
var settings = map[option.Group]any{
	option.GroupResource: genl.ResourceOpts{}, option.GroupNet: genl.NetConf{}, option.GroupDisk: genl.DiskConf{},
	option.GroupDevice: genl.DeviceConf{}, option.GroupPeerDevice: genl.PeerDeviceConf{},
}

// fieldOf returns the Go name of the field that carries o.
func fieldOf(t *testing.T, o *option.Option) string {
	typ := reflect.TypeOf(settings[o.Group])
	for f := range typ.Fields() {
		if strings.HasPrefix(f.Tag.Get("nla"), fmt.Sprint(o.Attr.Code)+",") {
			return f.Name
		}
	}
	t.Fatalf("%s: %v has no field %d", o.Name, typ, o.Attr.Code)
	return ""
}

// usage is what the product's code does with names of fields.
type usage struct {
	control  map[string]bool     // x.Name is read in control and control/node
	core     map[string]bool     // and below, where it is a field of the core's structs
	passedOn map[string][]string // fields of these that a field of ours is copied to
	texts    map[string]bool     // string literals
}

// product reads the code that options can have an effect in.
func product(t *testing.T) usage {
	u := usage{map[string]bool{}, map[string]bool{}, map[string][]string{}, map[string]bool{}}
	const root = "../../.."
	for _, dir := range []string{"control", "replication", "transport"} {
		err := filepath.WalkDir(filepath.Join(root, dir), func(path string, d fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case d.IsDir() && slices.Contains(elsewhere, d.Name()):
				return filepath.SkipDir
			case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
				return nil
			}
			f, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
			if err == nil {
				u.file(f, filepath.ToSlash(path))
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return u
}

// elsewhere are folders whose code changes nothing: tests, and what reads options
// to print or to send them.
var elsewhere = []string{"sim", "controltest", "enginetest", "tcptest", "mdtest", "config", "genl", "netlink", "internal"}

func (u usage) file(f *ast.File, path string) {
	copies, read := strings.HasSuffix(path, "control/node/options.go"), u.core
	if strings.Contains(path, "/control/") && !strings.Contains(path, "/bind/") {
		read = u.control
	}
	packages := map[string]bool{}
	for _, i := range f.Imports {
		path, _ := strconv.Unquote(i.Path.Value)
		packages[filepath.Base(path)] = true
	}
	written := map[ast.Node]bool{}
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.AssignStmt:
			for _, left := range n.Lhs {
				written[left] = n.Tok == token.ASSIGN
			}
		case *ast.KeyValueExpr:
			if key, ok := n.Key.(*ast.Ident); ok && copies {
				for _, name := range selected(n.Value, packages) {
					u.passedOn[name] = append(u.passedOn[name], key.Name)
				}
				return false
			}
		case *ast.BasicLit:
			if text, err := strconv.Unquote(n.Value); err == nil {
				u.texts[text] = true
			}
		case *ast.SelectorExpr:
			if x, ok := n.X.(*ast.Ident); !written[n] && (!ok || !packages[x.Name]) {
				read[n.Sel.Name] = true
			}
		}
		return true
	})
}

// selected returns the names of the fields in e.
func selected(e ast.Expr, packages map[string]bool) (names []string) {
	ast.Inspect(e, func(n ast.Node) bool {
		if s, ok := n.(*ast.SelectorExpr); ok {
			if x, ok := s.X.(*ast.Ident); !ok || !packages[x.Name] {
				names = append(names, s.Sel.Name)
			}
		}
		return true
	})
	return names
}

// acts tells whether something depends on the field.
func (u usage) acts(field string) bool {
	return u.control[field] || slices.ContainsFunc(u.passedOn[field], func(name string) bool { return u.core[name] })
}

// TestActing: an option that is marked as acting is read where it can have an
// effect, and one that is not has none. Handlers are named where they are started.
func TestActing(t *testing.T) {
	u := product(t)
	for g := option.GroupResource; g <= option.GroupPeerDevice; g++ {
		for _, o := range option.Options(g) {
			if field := fieldOf(t, o); u.acts(field) != o.Implemented {
				t.Errorf("%s (%s): marked %v, read %v", o.Name, field, o.Implemented, u.acts(field))
			}
		}
	}
	for _, o := range option.Options(option.GroupHandler) {
		if o.Name != "outdate-peer" && u.texts[o.Name] != o.Implemented { // urbdadm runs it as fence-peer
			t.Errorf("handler %s: marked %v, started %v", o.Name, o.Implemented, u.texts[o.Name])
		}
	}
}
