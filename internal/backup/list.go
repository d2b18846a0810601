package backup

import (
	"context"
	"errors"
	"io"

	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/model"
)

// ListOrEmpty is like List, but returns an empty listing for a destination that the first backup has yet to create.
func (p Destination) ListOrEmpty(ctx context.Context, stderr io.Writer) (model.Listing, error) {
	l, err := p.List(ctx, stderr)
	if errors.Is(err, confined.ErrNotMade) || errors.Is(err, model.ErrNoCatalog) {
		return model.Listing{}, nil
	}
	return l, err
}
