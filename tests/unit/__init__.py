"""Tests of one part of flip at a time. The folders mirror those of `flip`."""
