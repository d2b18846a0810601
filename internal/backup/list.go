package backup

import (
	"context"
	"errors"
	"io"

	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/model"
)

// Look is List for a sender: a folder that its first backup would make or fill has no states, and is no error.
func (p Place) Look(ctx context.Context, stderr io.Writer) (model.Listing, error) {
	l, err := p.List(ctx, stderr)
	if errors.Is(err, confined.ErrNotMade) || errors.Is(err, model.ErrNoCatalog) {
		return model.Listing{}, nil
	}
	return l, err
}
