package main

func (trialHost) HasSpecialUse(string, string) (bool, error) { return true, nil }
