"""Tests that need a booted host, a container engine, an emulator or a kernel of their own."""
