package wire

import "testing"

func TestTable(t *testing.T) {
	names := map[string]Code{}
	for _, c := range Table() {
		r, ok := Info(c)
		if !ok || r.Name != c.String() || r.Stream == 0 {
			t.Errorf("%v: %+v, %v", c, r, ok)
		}
		if other, twice := names[r.Name]; twice {
			t.Errorf("%s is %d and %d", r.Name, other, c)
		}
		names[r.Name] = c
	}
	if len(names) != 82 {
		t.Errorf("%d packets", len(names))
	}
	if _, ok := Info(0x37); ok || Code(0x37).String() != "packet 0x37" {
		t.Errorf("0x37 has a row: %v", Code(0x37))
	}
}

// TestLayouts checks that every layout has a name, and bounds that hold its fixed
// part and fit into a receive buffer.
func TestLayouts(t *testing.T) {
	for _, c := range Table() {
		r, _ := Info(c)
		low, high := (Level{Version: 101}).bounds(r.Layout)
		if r.Layout.String() == "" || int(low) < r.Layout.Size() || high < low || high > MaxPacket+MaxBioSize {
			t.Errorf("%v: %v of %d bytes, bounds %d to %d", c, r.Layout, r.Layout.Size(), low, high)
		}
	}
}

func TestLimits(t *testing.T) {
	for _, v := range []struct {
		level         Level
		request, trim uint32
		chunk         int
	}{
		{Level{Version: 94}, 32 << 10, 4 << 20, 4088},
		{Level{Version: 95}, 128 << 10, 4 << 20, 4088},
		{Level{Version: 100}, 1 << 20, 4 << 20, 4080},
		{level101, 1 << 20, 128 << 20, 4080},
	} {
		l := v.level
		if l.MaxRequest() != v.request || l.MaxTrim() != v.trim || l.BitmapChunk() != v.chunk {
			t.Errorf("%+v: %d, %d, %d", l, l.MaxRequest(), l.MaxTrim(), l.BitmapChunk())
		}
	}
}

func TestWords(t *testing.T) {
	for got, want := range map[string]string{
		Data.String() + Control.String() + (Data | Control).String() + Stream(0).String(): "datacontrolbothnone",
		(&Error{Code: CodeNone, Reason: "why"}).Error():                                   "wire: why",
		(&Error{Code: PData, Reason: "why"}).Error():                                      "wire: P_DATA: why",
	} {
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// TestHotPacketsDoNotAllocate encodes and decodes every hot packet.
func TestHotPacketsDoNotAllocate(t *testing.T) {
	for _, c := range Table() {
		r := rowOf(c)
		if !r.Hot {
			continue
		}
		p := Packet{Code: c, Size: 4096, Digest: nil}
		l := Level{Version: max(r.Since, 101), Features: Features84}
		if c >= PInitialMeta {
			l = Level{}
		}
		switch r.Layout {
		case layoutBlockReqSum, layoutRSReqSum:
			p.Digest = counting(4)
		case layoutChallenge:
			p.Bytes = counting(64)
		case layoutResponse:
			p.Bytes = counting(32)
		case layoutRLE:
			p.Bytes = []byte{rleVLIBits, 0}
		}
		buf, s, got := make([]byte, 0, MaxPacket), streamOf(c), Packet{}
		n := testing.AllocsPerRun(100, func() {
			b := p.Append(buf[:0], l)
			h, err := DecodeHeader(b, l, s)
			if err == nil {
				err = Decode(h, b[h.Len:], l, &got)
			}
			if err != nil {
				t.Error(err)
			}
		})
		if n != 0 {
			t.Errorf("%v: %v allocations", c, n)
		}
	}
}

// Info returns the catalogue's line for c.
func Info(c Code) (r Row, ok bool) {
	if p := rowOf(c); p != nil {
		return *p, true
	}
	return Row{}, false
}

// Table returns all assigned numbers in ascending order.
func Table() []Code {
	var all []Code
	for c := range packets {
		if packets[c].Name != "" {
			all = append(all, Code(c))
		}
	}
	return append(all, PInitialMeta, PInitialData, PConnectionFeatures)
}
