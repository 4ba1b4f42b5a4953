# make       builds selftest.elf, byte for byte the same wherever the compilers of toolchain.txt are
# OUT=DIR    builds into DIR
CC = gcc
OUT = .

SOURCES = $(addprefix guest/, entry.S main.c apic.c start.c counters.c messages.c time.c registers.c tables.c memory.c)
HEADERS = $(wildcard guest/*.h)

# No vector registers in C code: their contents are what is tested.
FLAGS = -std=gnu11 -O2 -Wall -Wextra -Wno-unused-parameter -Werror -DSTACK_BITS=13 -ffreestanding -fno-strict-aliasing -mgeneral-regs-only -mno-red-zone \
	-mcmodel=small -fno-pie -fno-pic -fno-stack-protector -fno-asynchronous-unwind-tables -fcf-protection=none \
	-fno-common -fno-tree-loop-distribute-patterns -march=x86-64 -mtune=generic -g0 -ffile-prefix-map=$(CURDIR)=.
LINK = -nostdlib -static -no-pie -Wl,-T,guest/selftest.ld -Wl,--build-id=none -Wl,-z,noexecstack -Wl,-z,max-page-size=4096 -Wl,-s

$(OUT)/selftest.elf: $(SOURCES) guest/selftest.ld $(HEADERS) Makefile
	$(CC) $(FLAGS) $(LINK) -o $@ $(SOURCES)
	@{ $(CC) --version | head -n 1; ld --version | head -n 1; } > $(OUT)/toolchain.txt
