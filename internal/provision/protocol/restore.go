package protocol

import (
	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/service/servicefile"
)

const (
	StepService Step = "service" // writes the file of a service, which is stopped
	StepPrimary Step = "primary" // promotes a node of a resource that has data
	StepRestore Step = "restore" // does one call of restore.Target, or only reports the last restore
	StepEnlarge Step = "room"    // gives the volumes more of their disks
)

type RestoreRequest struct {
	DryRun  bool                 `json:"IsTrial"` // StepService, StepEnlarge: nothing is changed.
	Service *servicefile.Service `json:"Service,omitempty"`
	Needs   map[int]uint64       `json:"Needs,omitempty"` // StepEnlarge: the bytes of each volume

	// StepRestore has at most one of these.
	Remember      *control.Restore `json:"Remember,omitempty"`
	Open          []model.Volume   `json:"Open,omitempty"`
	Write         *WriteRequest    `json:"Write,omitempty"`
	MarksSetupDue bool             `json:"NotesStart,omitzero"` // The node records that its backup and its messages are yet to be set up.
}

type WriteRequest struct {
	Target   int     `json:"Target"` // an index into Open
	Pieces   []Piece `json:"Pieces"`
	Finishes bool    `json:"Finishes"`
	Closes   bool    `json:"Closes"`
}

// A Piece has either data or zeroes.
type Piece struct {
	Offset int64  `json:"Offset"`
	Data   []byte `json:"Data,omitempty"`
	Zeroes int64  `json:"Zeroes,omitempty"`
}

type RestoreReply struct {
	IsPrimary    bool            `json:"IsPrimary"`
	HasGoodDisks bool            `json:"HasGoodDisks"`
	Last         control.Restore `json:"Last"`
	Notes        []string        `json:"Notes"` // StepEnlarge: a sentence for each disk that is changed
}
