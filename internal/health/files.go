package health

import (
	"errors"
	"fmt"

	"github.com/urbd/urbd/internal/stored"
)

// This file reports stored files that are damaged.

const riskOfDamagedFile = "What the file has said is lost. If nobody has edited it, the disk or the memory of this node may be failing."

func (j *checker) damagedFiles() {
	for _, err := range j.DamagedFiles {
		if e, isRefused := errors.AsType[*stored.Error](err); isRefused {
			f := Finding{Kind: DamagedFile, Level: Warning, Reason: sentence(fmt.Sprintf("The file %s cannot be used: %v", e.Path, e.Why)),
				Doing: "Nothing is done on the word of that file.", Risk: riskOfDamagedFile}
			f.Advise(sentence(e.Next))
			j.add(f)
		}
	}
}
