package service

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/urbd/urbd/internal/service/servicefile"
)

// WhileStopped stops the service, calls work, and starts the service again where it was. why is for its history.
//
// It is a move to no node. The mode stays as it is, and a move ends by itself, so the service starts again within
// moveLifetime also if this command is killed, or its node fails.
func (j *Job) WhileStopped(why string, work func() error) error {
	defer j.close()
	for _, host := range j.Hosts {
		if _, err := j.reach(host); err != nil {
			return err
		}
	}
	from := j.holder()
	if from == nil || from.Status == nil || from.Status.Mode != servicefile.Run {
		return fmt.Errorf("no promoter is ready to stop the service. Run 'urbdadm service %s resume' first", j.Resource)
	}
	defer j.endMove()
	fmt.Fprintf(j.Out, "Stopping the service on %s.\n", from.name)
	if err := j.vacate(why); err != nil {
		return fmt.Errorf("%w\nThe service starts again by itself", err)
	}
	err := j.keepVacant(why, work)
	if failed := j.steer(from); failed != nil {
		return errors.Join(err, fmt.Errorf("%w\nThe nodes keep trying to start the service", failed))
	}
	fmt.Fprintf(j.Out, "The service runs on %s again.\n", from.name)
	return err
}

// repelAll asks the holder last, so that no other node takes the service over.
func (j *Job) repelAll(why string) error {
	for _, n := range slices.Backward(j.holderFirst()) {
		if err := n.ask(request{Step: stepRepel, Why: why}); err != nil {
			return err
		}
	}
	return nil
}

// vacate returns when no node has the service.
func (j *Job) vacate(why string) error {
	for p := (progress{}); ; time.Sleep(lookPeriod) {
		if err := j.repelAll(why); err != nil {
			return err
		}
		n := j.find(func(n *node) bool { return n.IsHere || n.isBusy() })
		if n == nil {
			return nil
		}
		if _, isIdle := p.note(false, n.isBusy()); isIdle || n.Status != nil && n.Status.Stuck != "" {
			return fmt.Errorf("the service does not stop on %s: %s. 'urbdadm health %s' there says what to do", n.name, n.summary(), j.Resource)
		}
	}
}

// keepVacant renews the move for as long as work takes.
func (j *Job) keepVacant(why string, work func() error) error {
	done := make(chan error, 1)
	go func() { done <- work() }()
	for {
		select {
		case err := <-done:
			return err
		case <-time.After(time.Second):
			_ = j.repelAll(why) // If the service starts too early for that, work fails and says so.
		}
	}
}
