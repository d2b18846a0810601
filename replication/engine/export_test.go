package engine

// BeginStop is Stop without the wait for the engine's end.
func (e *Engine) BeginStop() { e.box.post(e.stop) }
