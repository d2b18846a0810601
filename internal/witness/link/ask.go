package link

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"

	"golang.org/x/sys/unix"
)

// Check finds out whether a witness can be reached, knows a token, and would take another resource. It changes nothing.
func Check(ctx context.Context, address string, t Token) error {
	return ask(ctx, address, t.NewKeys(0)[0], Hello{Intent: IntentCheck})
}

// Remove makes a witness forget the resource of a key, with its votes. A server that still has such a key would
// register the resource again, without a vote.
func Remove(ctx context.Context, address string, k Key) error {
	return ask(ctx, address, k, Hello{Intent: IntentRemove})
}

// Bar is Remove for a resource that goes on with other keys. The witness then refuses the old ones.
func Bar(ctx context.Context, address string, k Key) error {
	return ask(ctx, address, k, Hello{Intent: IntentRemove, Bars: true})
}

func ask(ctx context.Context, address string, k Key, hello Hello) error {
	ctx, cancel := context.WithTimeout(ctx, HandshakeTimeout)
	defer cancel()
	c, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return fmt.Errorf("the witness at %s cannot be reached: %w", address, err)
	}
	defer c.Close()
	context.AfterFunc(ctx, func() { _ = c.Close() })
	secure, err := AuthenticateToWitness(c, k)
	if err == nil {
		_, err = greet(secure, hello)
	}
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("%s does not answer as a witness does: %w", address, ctx.Err())
	case errors.Is(err, io.EOF) || errors.Is(err, unix.ECONNRESET):
		return fmt.Errorf("%s has closed the connection, and may be no witness: %w", address, err)
	}
	return fmt.Errorf("%s: %w", address, err)
}
