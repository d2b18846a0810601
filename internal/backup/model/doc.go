// Package model has the types and decisions that the two backup engines, folder and restic, have in common. It does no I/O.
package model
