package check

import (
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"slices"
	"strings"
	"testing"
)

// urbd runs on Linux 6.8, but no test boots that kernel. This file holds what we use of the kernel to a table of what 6.8
// has. The numbers are those of ublk_cmd.h, io_uring.h and the other headers of Linux 6.8.12.

// upTo accepts the numbers from 0 to last.
func upTo(last uint64) func(uint64) bool { return func(v uint64) bool { return v <= last } }

// within accepts flags whose bits are all in mask.
func within(mask uint64) func(uint64) bool { return func(v uint64) bool { return v&^mask == 0 } }

// numbered accepts the commands of ublk that have one of these numbers.
func numbered(numbers ...uint64) func(uint64) bool {
	return func(v uint64) bool { return slices.Contains(numbers, v&0xff) }
}

func noFeature(uint64) bool { return true }

// abiOfLinux68 has the files with our kernel ABIs. For each it says which values 6.8 knows, by how the name of a
// constant begins. The longest prefix counts.
var abiOfLinux68 = map[string]map[string]func(uint64) bool{
	"ublk/uapi/ublk_cmd.go": {
		"Cmd": numbered(1, 2, 4, 5, 6, 7, 8, 9, 0x10, 0x11, 0x12, 0x13), "IOFetch": numbered(0x20), "IOCommit": numbered(0x21),
		"F": within(0x1fe), "Dev": upTo(2), "Op": upTo(5), "IO": within(0x1af00), "ParamType": within(0xf), "Attr": within(0xf),
		"MaxQueueDepth": upTo(4096), "MaxIOBufBytes": upTo(32 << 20),
		"IORes": noFeature, "MaxDiscardSectors": noFeature, "AnyDev": noFeature, "NoQueue": noFeature, "io": noFeature, "ctrlCmd": noFeature,
	},
	"ublk/uring/abi.go": {
		"op": upTo(54), "reg": upTo(26), "setup": within(1<<17 - 1), "feat": within(1<<14 - 1), "enter": within(0x1f),
		"sq": within(7), "sqe": within(0x7f), "recv": within(0xf), "fsync": within(1), "cancel": within(0x3f), "CQE": within(0xf),
		"rsrc": within(1), "off": noFeature,
	},
}

// growingFamilies are the kinds of names in golang.org/x/sys/unix to which kernels after 6.8 have added, or may.
var growingFamilies = strings.Fields("AT_ BLK F_ FALLOC_ FAN_ MADV_ MSG_ Mseal NS_ OPEN_TREE_ PIDFD_ PR_ RWF_ SO_ STATX_ SYS_ TCP_")

// namesOfLinux68 are the names of those families that we use, and that the headers of 6.8 have.
var namesOfLinux68 = strings.Fields(`
	AT_EACCESS AT_EMPTY_PATH AT_FDCWD AT_STATX_DONT_SYNC AT_STATX_FORCE_SYNC AT_SYMLINK_FOLLOW AT_SYMLINK_NOFOLLOW BLKBSZGET
	BLKBSZSET BLKDISCARD BLKFLSBUF BLKROGET BLKROSET BLKSSZGET FALLOC_FL_KEEP_SIZE FALLOC_FL_PUNCH_HOLE FALLOC_FL_ZERO_RANGE
	FAN_CLASS_NOTIF FAN_CLOEXEC FAN_CLOSE FAN_MARK_ADD FAN_NONBLOCK FAN_OPEN FAN_Q_OVERFLOW FAN_REPORT_FID F_DUPFD_CLOEXEC
	F_GETFL F_SETFL F_GETLK F_OFD_GETLK F_OFD_SETLK F_RDLCK F_SETLEASE F_SETLK F_UNLCK F_WRLCK MADV_DONTFORK MADV_HUGEPAGE MADV_NOHUGEPAGE
	MSG_CMSG_CLOEXEC MSG_DONTWAIT MSG_NOSIGNAL MSG_PEEK MSG_TRUNC MSG_WAITALL NS_GET_USERNS OPEN_TREE_CLOEXEC OPEN_TREE_CLONE
	PIDFD_NONBLOCK PR_SET_CHILD_SUBREAPER PR_SET_IO_FLUSHER RWF_DSYNC SO_ATTACH_FILTER SO_NETNS_COOKIE SO_PASSCRED SO_PEERCRED SO_PEERPIDFD
	SO_PRIORITY SO_PROTOCOL SO_RCVBUF SO_RCVBUFFORCE SO_REUSEADDR SO_SNDBUF SO_SNDBUFFORCE STATX_BASIC_STATS STATX_BTIME
	STATX_DIOALIGN STATX_INO STATX_MNT_ID STATX_TYPE SYS_IOCTL SYS_IO_URING_ENTER SYS_IO_URING_REGISTER SYS_IO_URING_SETUP
	SYS_MINCORE SYS_MLOCK2 SYS_RECVFROM SYS_SCHED_YIELD SYS_SENDMSG TCP_CONGESTION TCP_INFO TCP_NODELAY TCP_QUICKACK TCP_THIN_LINEAR_TIMEOUTS TCP_ULP
	TCP_USER_TIMEOUT`)

// newerThanLinux68 lists what 6.8 lacks, with the only functions that may use it, and how they do without it. "URingCmd"
// stands for all commands of drivers, and "DeleteAsync" for the method that sends DEL_DEV_ASYNC.
var newerThanLinux68 = map[string][]string{
	"CmdDelDevAsync":      {"ublk.DeleteAsync", "ublk.commandName"},
	"DeleteAsync":         {"ublk.DeleteWithoutWaiting", "frontend.DeleteAsync"},           // DEL_DEV follows its refusal.
	"CmdUpdateSize":       {"ublk.UpdateSize", "ublk.commandName"},                         // It is sent only if GET_FEATURES has the flag.
	"FUpdateSize":         {"ublk.UpdateSize", "node.prepareDevice", "frontend.CanResize"}, // ADD_DEV only wishes for it.
	"FUserRecoveryFailIO": {"ublk.checkRecoveryFlags"},                                     // It is only compared.
	"FNoAutoPartScan":     {},
	"DevFailIO":           {},
	// The first two send the commands of ublk. The third sends the discard of Linux 6.12, and BLKDISCARD follows its refusal.
	"URingCmd": {"ublk.send", "queue.command", "disk.discard"},
}

type unsafeOnly struct{}

func (unsafeOnly) Import(string) (*types.Package, error) { return types.Unsafe, nil }

// constantsLinux68Lacks returns the constants in the source of an ABI's file that the table does not accept.
func constantsLinux68Lacks(t *testing.T, source []byte, table map[string]func(uint64) bool) (lacking []string) {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, "abi.go", source, 0)
	if err != nil {
		t.Fatal(err)
	}
	pkg, err := (&types.Config{Importer: unsafeOnly{}}).Check("abi", fset, []*ast.File{file}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range pkg.Scope().Names() {
		c, isConstant := pkg.Scope().Lookup(name).(*types.Const)
		if !isConstant {
			continue
		}
		longest := ""
		for prefix := range table {
			if strings.HasPrefix(name, prefix) && len(prefix) > len(longest) {
				longest = prefix
			}
		}
		if value, _ := constant.Uint64Val(c.Val()); longest == "" || !table[longest](value) {
			lacking = append(lacking, name)
		}
	}
	return lacking
}

// usesLinux68Lacks returns each use in a file of something that 6.8 lacks, or is not known to have.
func usesLinux68Lacks(file *ast.File) (uses []string) {
	for _, decl := range file.Decls {
		where := file.Name.Name
		if f, ok := decl.(*ast.FuncDecl); ok {
			where += "." + f.Name.Name
		}
		ast.Inspect(decl, func(n ast.Node) bool {
			if s, ok := n.(*ast.SelectorExpr); ok {
				name := s.Sel.Name
				users, isNewer := newerThanLinux68[name]
				mayBeNewer := types.ExprString(s.X) == "unix" && !slices.Contains(namesOfLinux68, name) &&
					slices.ContainsFunc(growingFamilies, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
				if (isNewer || mayBeNewer) && !slices.Contains(users, where) {
					uses = append(uses, where+" uses "+name)
				}
			}
			return true
		})
	}
	return uses
}

func TestLinux68HasWhatWeUse(t *testing.T) {
	const advice = "If Linux 6.8 has it, add it to the table in linux_test.go. Otherwise probe for it, and list it in newerThanLinux68."
	unseen := maps.Clone(abiOfLinux68)
	for _, f := range load(t).files {
		if f.test || strings.HasPrefix(f.name, "scripts/") || strings.HasSuffix(f.dir, "test") {
			continue
		}
		for _, use := range usesLinux68Lacks(f.ast) {
			t.Errorf("%s: %s. %s", f.name, use, advice)
		}
		if table := abiOfLinux68[f.name]; table != nil {
			delete(unseen, f.name)
			for _, name := range constantsLinux68Lacks(t, f.source, table) {
				// A use of an unexported constant would not be seen, so none may be newer.
				if _, isListed := newerThanLinux68[name]; !isListed || !token.IsExported(name) {
					t.Errorf("%s declares %s. %s", f.name, name, advice)
				}
			}
		}
	}
	for name := range unseen {
		t.Errorf("%s has moved: change abiOfLinux68", name)
	}
}

func TestLinux68CheckFindsWhatIsNewer(t *testing.T) {
	const abi = "package uring\nconst (opRead = 22; opFtruncate = 55; setupHybrid = 1 << 17; regClock = 29; unheardOf = 1)"
	got := constantsLinux68Lacks(t, []byte(abi), abiOfLinux68["ublk/uring/abi.go"])
	file, err := parser.ParseFile(token.NewFileSet(), "", "package node\nfunc f() { d.DeleteAsync(unix.RWF_ATOMIC, unix.RWF_DSYNC, uapi.FNoAutoPartScan) }", 0)
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"opFtruncate", "regClock", "setupHybrid", "unheardOf", "node.f uses DeleteAsync", "node.f uses RWF_ATOMIC", "node.f uses FNoAutoPartScan"}
	if got = append(got, usesLinux68Lacks(file)...); !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
}
