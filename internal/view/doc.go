// Package view opens a frozen view of a resource.
package view
