package verbs

import (
	"errors"
	"fmt"

	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/verb"
	"github.com/urbd/urbd/internal/witness/link"
)

var (
	token     = verb.Option{Name: "token", Arg: getopt.Required, Help: "With --witness, give the token that the witness has printed."}
	tokenFile = verb.Option{Name: "token-file", Arg: getopt.Required, Help: "Read the token from this file, where other users of the machine cannot see it. '-' is the standard input, and needs --yes."}
)

// wantedWitness returns nil without --witness.
func (c command) wantedWitness() (w *provision.WitnessSpec, err error) {
	tokens := len(c.All("token")) + len(c.All("token-file"))
	switch named := c.All("witness"); {
	case len(named) == 0 && (tokens > 0 || c.Has("force")):
		return nil, errors.New("--token, --token-file and --force need --witness: add that, or leave them out")
	case len(named) == 0:
		return nil, nil
	case len(named) > 1:
		return nil, errors.New("a resource has one witness: give --witness once")
	case named[0] == "none":
		return &provision.WitnessSpec{}, nil
	case tokens != 1:
		return nil, errors.New("--witness needs one token: add --token TOKEN or --token-file FILE. 'urbd witness token SITE' prints it on the witness")
	case c.First("token-file") == "-" && c.planMode() == provision.Ask:
		return nil, errors.New("the standard input cannot give both the token and the answer to the plan: add --yes, or name a file")
	}
	w = &provision.WitnessSpec{Force: c.Has("force")}
	if w.Address, err = link.ParseAddress(c.First("witness")); err != nil {
		return nil, fmt.Errorf("--witness: %w", err)
	}
	if c.Has("token") {
		w.Token, err = link.ParseToken(c.First("token"))
	} else {
		w.Token, err = link.ReadToken(c.First("token-file"))
	}
	if err != nil {
		return nil, fmt.Errorf("the token: %w", err)
	}
	return w, nil
}
