# make builds scatter.elf, byte for byte the same wherever the same gcc and ld are.
scatter.elf: scatter.S scatter.ld Makefile
	gcc -nostdlib -static -no-pie -ffile-prefix-map=$(CURDIR)=. -Wl,-T,scatter.ld -Wl,--build-id=none -Wl,-z,noexecstack -Wl,-z,max-page-size=4096 -Wl,-s -o $@ scatter.S
