package protocol

// This file is for release 0.5 only. It tells no level, and goes by these fields.

type requestOf05 struct {
	Version    int
	ChecksSums bool
}

type answerOf05 struct {
	IsMended *bool // Its owner reads this only if it has asked for a mend, and there is no Refusal.
}

var (
	requestFor05 = requestOf05{Version: 1, ChecksSums: true}
	answerFor05  = answerOf05{IsMended: new(true)}
)

func (q *Request) hasMarksOf05() bool {
	return q.ChecksSums || q.Unreadable != nil || q.Wanted != nil || q.CopiesOf != nil || q.Accept != nil
}

func (a *Answer) hasMarksOf05() bool { return a.IsMended != nil }
