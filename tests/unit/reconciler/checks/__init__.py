"""Tests for flip/reconciler/checks/."""
