package model

import (
	"errors"
)

// These are the refusals that a caller may want to tell apart.
var (
	ErrBusy     = errors.New("another backup is using the destination")
	ErrOlder    = errors.New("this node's data are older than the newest backup")
	ErrForeign  = errors.New("the folder belongs to another volume")
	ErrDamaged  = errors.New("the backup has been changed or damaged")
	ErrVanished = errors.New("the folder of the earlier backups is not there. Mount its disk. If it is lost for good, add --anew to begin a new one")
)

// ErrNoCatalog says that no backup has begun in a folder.
var ErrNoCatalog = errors.New("it has no catalog.json, so it holds no backup. Check the name of the folder")
