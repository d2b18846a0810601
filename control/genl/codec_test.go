package genl

import (
	"encoding/hex"
	"errors"
	"net/netip"
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"
)

// allSets has one of each set of the family.
func allSets() []Set {
	return []Set{
		new(CfgReply), new(cfgContext), new(DiskConf), new(ResourceOpts), new(NetConf), new(SetRoleParms),
		new(ResizeParms), new(StartOVParms), new(NewCUUIDParms), new(TimeoutParms), new(DisconnectParms),
		new(DetachParms), new(DeviceConf), new(ResourceInfo), new(DeviceInfo), new(ConnectionInfo),
		new(PeerDeviceInfo), new(ResourceStatistics), new(DeviceStatistics), new(ConnectionStatistics),
		new(PeerDeviceStatistics), new(NotificationHeader), new(HelperInfo), new(InvalidateParms),
		new(ForgetPeerParms), new(PeerDeviceConf), new(PathParms), new(ConnectParms), new(PathInfo),
		new(RenameResourceParms), new(RenameResourceInfo), new(InvalPeerParms), new(SuspendIOParms),
		new(DeviceLatency), new(PeerDeviceLatency), new(ServiceParms),
		new(ResourceFacts), new(DeviceFacts), new(ConnectionFacts), new(PeerDeviceFacts), new(ScrubParms), new(RestoreParms), new(ChecksumsParms),
	}
}

func TestSetsCoverAllNests(t *testing.T) {
	seen := map[Nest]bool{}
	for _, s := range allSets() {
		if seen[s.nest()] {
			t.Errorf("%v belongs to two sets", s.nest())
		}
		seen[s.nest()] = true
		numbers := map[uint16]bool{}
		for _, f := range fieldsOf(structOf(s).Type()) {
			if numbers[f.num] || f.num == padAttr {
				t.Errorf("%v.%s: number %d is taken", s.nest(), f.name, f.num)
			}
			numbers[f.num] = true
		}
	}
	for n := range nestNames {
		if Nest(n).known() && !seen[Nest(n)] {
			t.Errorf("%v has no set", Nest(n))
		}
	}
}

// TestRoundTrip: what Put wrote, Get reads, for random contents of every set.
func TestRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		sets := allSets()
		want := sets[rapid.IntRange(0, len(sets)-1).Draw(t, "set")]
		fill(t, structOf(want))
		m := NewMessage(CmdNewResource, 7, 1)
		m.Put(&SetRoleParms{}) // something else in front shifts the alignment
		m.Put(want)
		m = reparse(t, m)
		if want.nest() == NestSetRoleParms {
			return
		}
		got := reflect.New(structOf(want).Type()).Interface().(Set)
		if found, err := m.Get(got); !found || err != nil {
			t.Fatalf("Get: %v, %v", found, err)
		}
		if d := cmp.Diff(want, got, cmp.AllowUnexported(cfgContext{}), cmp.Comparer(equalAddr)); d != "" {
			t.Fatal(d)
		}
	})
}

func equalAddr(a, b Addr) bool { return a == b }

type fataler interface{ Fatal(...any) }

func reparse(t fataler, m *Message) *Message {
	got, err := Parse(m.Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	return got
}

func fill(t *rapid.T, v reflect.Value) {
	for _, field := range v.Fields() {
		fillField(t, field)
	}
}

func fillField(t *rapid.T, f reflect.Value) {
	if _, ok := f.Interface().(Addr); ok {
		f.Set(reflect.ValueOf(Addr{netip.MustParseAddrPort("[fe80::1%3]:7789")}))
		return
	}
	switch f.Kind() {
	case reflect.Bool:
		f.SetBool(rapid.Bool().Draw(t, "bool"))
	case reflect.Uint32:
		f.SetUint(uint64(rapid.Uint32().Draw(t, "u32")))
	case reflect.Int32:
		f.SetInt(int64(rapid.Int32().Draw(t, "s32")))
	case reflect.Uint64:
		f.SetUint(rapid.Uint64().Draw(t, "u64"))
	case reflect.String:
		f.SetString(rapid.StringMatching(`[a-z/]{0,7}`).Draw(t, "str")) // Seven bytes fit into every attribute.
	case reflect.Slice:
		f.Set(reflect.ValueOf(rapid.SliceOfN(rapid.StringMatching(`[a-z ]*`), 1, 3).Draw(t, "strs")))
	case reflect.Array:
		for i := range f.Len() {
			f.Index(i).SetUint(uint64(i))
		}
	}
}

// TestGoldenBytes pins the layout on a little-endian machine: headers, a nest
// without NLA_F_NESTED, the pad attribute in front of a u64, NUL-terminated text.
func TestGoldenBytes(t *testing.T) {
	m := NewMessage(CmdResize, 1000, FlagSetDefaults)
	ctx := Named("r0")
	ctx.Volume = 3
	m.PutContext(ctx)
	m.PutFields(NestResizeParms, FieldValue{1, uint64(8)}, FieldValue{3, true})
	const want = "0d020000" + "e8030000" + "01000000" +
		"14000200" + "0800010003000000" + "0700020072300000" +
		"18000700" + "0c000100" + "0800000000000000" + "0500030001000000"
	if got := hex.EncodeToString(m.Append(nil)); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestU64IsAligned(t *testing.T) {
	m := NewMessage(CmdGetDevices, 0, 0)
	m.Put(&DeviceStatistics{Size: 1, UpperBlocked: true, CurrentUUID: 2})
	at := 0
	fields, err := Attrs(m.nests(NestDeviceStatistics)[0])
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range fields {
		if len(f.Value) == 8 {
			at = headerLen + cap(m.body) - cap(f.Value)
			if at%8 != 0 {
				t.Errorf("field %d lies at %d", f.Attr.Type, at)
			}
		}
	}
	if at == 0 {
		t.Error("no 64-bit field found")
	}
}

func TestGetKeepsWhatIsNotMentioned(t *testing.T) {
	m := NewMessage(CmdChgNetOpts, NoMinor, 0)
	m.PutFields(NestNetConf, FieldValue{9, uint32(3)})
	c := NetConf{PingInt: 10, Timeout: 60}
	if _, err := m.Change(&c); err != nil || c != (NetConf{PingInt: 3, Timeout: 60}) {
		t.Errorf("%+v, %v", c, err)
	}
}

func TestInvariant(t *testing.T) {
	m := NewMessage(CmdResourceOpts, NoMinor, 0)
	m.PutFields(NestResourceOpts, FieldValue{4, uint32(2)})
	same := ResourceOpts{NodeID: 2}
	if _, err := m.Change(&same); err != nil {
		t.Errorf("equal value: %v", err)
	}
	var inv *InvariantError
	other := ResourceOpts{NodeID: 1}
	if _, err := m.Change(&other); !errors.As(err, &inv) || other.NodeID != 1 {
		t.Errorf("different value: %v, %+v", err, other)
	}
}

func TestSensitiveIsWithheld(t *testing.T) {
	m := NewMessage(CmdGetConnections, NoMinor, 0)
	m.PutPublic(&NetConf{SharedSecret: "hush", VerifyAlg: "crc32c"})
	var got NetConf
	if _, err := m.Get(&got); err != nil || got.SharedSecret != "" || got.VerifyAlg != "crc32c" {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestMissingRequired(t *testing.T) {
	m := NewMessage(CmdAttach, 1, 0)
	m.PutFields(NestDiskConf, FieldValue{1, "/dev/sda"})
	if d := cmp.Diff([]string{"meta_dev", "meta_dev_idx"}, m.Missing(new(DiskConf))); d != "" {
		t.Error(d)
	}
}

func TestUnknownMandatory(t *testing.T) {
	m := new(Message)
	m.nest(NestSetRoleParms, func(w writer) { w.put(9|flagMandatory, nil) })
	var mand *MandatoryError
	if _, err := m.Get(new(SetRoleParms)); !errors.As(err, &mand) {
		t.Errorf("field: %v", err)
	}
	m = new(Message)
	m.nest(77|flagMandatory, func(writer) {})
	if err := m.CheckTop(); !errors.As(err, &mand) {
		t.Errorf("nest: %v", err)
	}
	m = new(Message)
	m.nest(NestSetRoleParms, func(w writer) { w.put(9, nil); w.put(1|flagMandatory, []byte{1}) })
	var role SetRoleParms
	if _, err := m.Get(&role); err != nil || !role.Force {
		t.Errorf("unknown optional field, known mandatory one: %+v, %v", role, err)
	}
}

func TestPaths(t *testing.T) {
	want := []PathParms{
		{Addr{netip.MustParseAddrPort("10.0.0.1:7789")}, Addr{netip.MustParseAddrPort("10.0.0.2:7789")}},
		{Addr{netip.MustParseAddrPort("[::1]:1")}, Addr{netip.MustParseAddrPort("[::2]:2")}},
	}
	m := NewMessage(CmdGetConnections, NoMinor, 0)
	m.PutPaths(want)
	got, err := m.Paths()
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%v, %v", got, err)
	}
}

func TestContext(t *testing.T) {
	m := NewMessage(CmdConnect, NoMinor, 0)
	if c, err := m.Context(); err != nil || c != Named("") {
		t.Errorf("no context: %+v, %v", c, err)
	}
	want := Named("r0")
	want.PeerNodeID = 0
	m.PutContext(want)
	if c, err := m.Context(); err != nil || c != want {
		t.Errorf("%+v, %v", c, err)
	}
}

// TestTruncated cuts messages everywhere, also within the padding of a nested field,
// and has attributes claim every length.
func TestTruncated(t *testing.T) {
	m := NewMessage(CmdNewResource, 1, 0)
	m.PutContext(Named("r0"))
	whole := m.Append(nil)
	for n := range whole {
		if _, err := Parse(whole[:n]); err == nil && n != headerLen {
			t.Errorf("%d of %d bytes are a message", n, len(whole))
		}
	}
	for _, at := range []int{headerLen, headerLen + 4} { // the nest, its first field
		right := whole[at]
		for n := range 256 {
			whole[at] = byte(n)
			m, err := Parse(whole)
			if err == nil {
				_, err = m.Context()
			}
			if err == nil && (n < 4 || at+n > len(whole)) {
				t.Errorf("length %d at %d of %d bytes is taken", n, at, len(whole))
			}
		}
		whole[at] = right
	}
}

// FuzzParse: any bytes are a message or an error; what decodes, encodes again to
// something that decodes to the same.
func FuzzParse(f *testing.F) {
	for _, s := range allSets() {
		m := NewMessage(CmdGetInitialState, 3, 0)
		m.Put(s)
		f.Add(m.Append(nil))
	}
	f.Add([]byte{})
	f.Add([]byte{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 4, 0, 2, 0, 3, 0, 0, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := Parse(b)
		if err != nil {
			return
		}
		_, _ = m.Context()
		_, _ = m.Paths()
		_ = m.CheckTop()
		for _, s := range allSets() {
			m.Missing(s)
			if found, err := m.Get(s); !found || err != nil {
				continue
			}
			again := NewMessage(m.Command, m.Minor, m.Word)
			again.Put(s)
			got := reflect.New(structOf(s).Type()).Interface().(Set)
			if _, err := reparse(t, again).Get(got); err != nil || !reflect.DeepEqual(s, got) {
				t.Fatalf("%v: %+v became %+v, %v", s.nest(), s, got, err)
			}
		}
	})
}

// Paths reads what PutPaths wrote. An address without its partner is ignored.
func (m *Message) Paths() ([]PathParms, error) {
	var out []PathParms
	var mine Addr
	for _, data := range m.nests(NestPathParms) {
		attrs, err := Attrs(data)
		if err != nil {
			return nil, &AttrError{Nest: NestPathParms, Reason: err.Error()}
		}
		for _, a := range attrs {
			addr, reason := parseSockaddr(a.Value)
			switch num := a.Attr.Type & typeMask; {
			case reason != "":
				return nil, &AttrError{NestPathParms, "addr", reason}
			case num == 1:
				mine = addr
			case num == 2 && mine.IsValid():
				out = append(out, PathParms{mine, addr})
				mine = Addr{}
			}
		}
	}
	return out, nil
}
