package checksum

import "testing"

func TestAShrunkDiskKeepsNoSumsBeyondItsEnd(t *testing.T) {
	large, _ := AreaBelow(64 << 20)
	small, _ := AreaBelow(34 << 20)
	p := Plan{Area: large, Epoch: 1, IsBlank: true, IsNew: true}
	d := newPlainDisk(p)
	move := func(to Area) {
		d.g.Settle(func() {})
		next, label := Plan{Area: to, Epoch: p.Epoch + 1}, blockOf(0)
		if err := MoveStored(p, next, d); err != nil {
			t.Fatal(err)
		}
		_, _ = d.ReadAt(label, int64(to.LabelAt()))
		p = next
		p.Label, _ = DecodeLabel(to, label)
		d.attach(p)
	}
	d.g.Start(&Request{Kind: WriteZeroes, Bytes: 48 << 20})
	move(small)
	if r := d.do(t, BackfillPage, small.Start-BlockBytes, nil); r != (Result{}) {
		t.Fatalf("the last page is not learnt: %+v", r)
	}
	move(large)
	if r := d.do(t, Examine, small.LabelAt(), blockOf(0)); r.Errno != 0 {
		t.Fatalf("a read of the block that had the label ends with errno %d", r.Errno)
	}
}
